using Microsoft.Azure.WebJobs.Extensions.DurableTask;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using Outlast.DurableFunctions.Client;
using Outlast.DurableFunctions.Dispatch;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions;

/// <summary>
/// Creates one provider per connection and task hub. The extension constructs every installed factory, so settings
/// are validated only when a provider is requested.
/// </summary>
internal sealed class OutlastProviderFactory(
    IOptions<DurableTaskOptions> options, IConnectionInfoResolver appSettings, ILoggerFactory loggers)
    : IDurabilityProviderFactory, IDisposable
{
    private const string ConnectionNameOption = "connectionName";

    private readonly Dictionary<(string Connection, string Hub), OutlastProvider> providers = [];
    private readonly ILogger log = loggers.CreateLogger(Log.Category);
    private bool separateEntityQueue;

    public string Name => OutlastProvider.TypeName;

    private string DefaultConnectionName => options.Value.StorageProvider
        .FirstOrDefault(option => option.Key.Equals(ConnectionNameOption, StringComparison.OrdinalIgnoreCase))
        .Value?.ToString() ?? "OutlastConnection";

    /// <summary>The lower bound leaves time for a renewal that has to be retried.</summary>
    private TimeSpan ClaimDuration => TimeSpan.FromSeconds((int)Math.Clamp(options.Value.AppLeaseOptions.LeaseInterval.TotalSeconds, 15, 3_600));

    public DurabilityProvider GetDurabilityProvider() => GetDurabilityProvider(new DurableClientAttribute());

    public DurabilityProvider GetDurabilityProvider(DurableClientAttribute attribute)
    {
        var connection = string.IsNullOrEmpty(attribute.ConnectionName) ? DefaultConnectionName : attribute.ConnectionName;
        var hub = string.IsNullOrEmpty(attribute.TaskHub) ? options.Value.HubName : attribute.TaskHub;
        lock (providers)
        {
            if (!providers.TryGetValue((connection, hub), out var provider))
            {
                providers[(connection, hub)] = provider = Create(connection, hub);
                provider.SetUseSeparateQueueForEntityWorkItems(separateEntityQueue);
            }
            return provider;
        }
    }

    public void SetUseSeparateQueueForEntityWorkItems(bool newValue) => separateEntityQueue = newValue;

    public void Dispose()
    {
        lock (providers)
        {
            foreach (var provider in providers.Values)
            {
                provider.Dispose();
            }
            providers.Clear();
        }
    }

    private OutlastProvider Create(string connectionName, string hub)
    {
        try
        {
            if (providers.Count == 0)
            {
                CheckOptions();
            }
            // The server validates every name that fits in a header.
            if (hub.Any(character => character is < ' ' or > '~'))
            {
                throw new InvalidOperationException($"The task hub name '{hub}' is not printable ASCII. Correct hubName in host.json.");
            }
            var settings = ConnectionSettings.Parse(connectionName, appSettings.Resolve(connectionName)?.Value);
            var connection = new HubConnection(settings, hub);
            var host = HostIdentity.Read(appSettings);
            var claim = host is null ? null : new SiteClaim(connection, host.App, ClaimDuration, log);
            var service = new OrchestrationService(connection, ConcurrencyLimits.From(options.Value), host?.FindSlotRefusal(settings), claim, log);
            return new OutlastProvider(connection, service, new OrchestrationClient(connection));
        }
        catch (InvalidOperationException error)
        {
            log.InvalidConfiguration(error.Message);
            throw;
        }
    }

    private void CheckOptions()
    {
        if (options.Value.ExtendedSessionsEnabled)
        {
            throw new InvalidOperationException("Extended sessions are not supported. Remove extendedSessionsEnabled from host.json.");
        }
        if (!options.Value.UseAppLease)
        {
            log.IgnoredOption("useAppLease", "Every task hub has an app lease.");
        }
        foreach (var key in options.Value.StorageProvider.Keys.Except(["type", ConnectionNameOption], StringComparer.OrdinalIgnoreCase))
        {
            log.IgnoredOption($"storageProvider.{key}", $"The options are type and {ConnectionNameOption}.");
        }
    }
}
