using Microsoft.Azure.WebJobs.Extensions.DurableTask;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions;

/// <summary>The function app and deployment slot of this host.</summary>
/// <param name="App">In lower case, and shared by all instances and slots of the app.</param>
/// <param name="Slot">Null for the production slot.</param>
internal sealed record HostIdentity(string App, string? Slot)
{
    /// <summary>Returns null outside Azure.</summary>
    public static HostIdentity? Read(IConnectionInfoResolver appSettings)
    {
        string Setting(string name) => appSettings.Resolve(name)?.Value?.ToLowerInvariant() ?? "";
        var (app, slot) = (Setting("WEBSITE_SITE_NAME"), Setting("WEBSITE_SLOT_NAME"));
        return app is "" ? null : new(app, slot is "" or "production" ? null : slot);
    }

    /// <summary>Returns why this slot must take no work and the remedy, or null if it may work.</summary>
    public string? FindSlotRefusal(ConnectionSettings settings) =>
        Slot is null || settings.WorkingSlots.Contains($"{App}/{Slot}", StringComparer.OrdinalIgnoreCase)
            ? null
            : $"It belongs to the slot '{Slot}'. Swap it into production or, if the slot should run this hub's work, "
                + $"add FunctionApp={App}/{Slot} to the app setting '{settings.Name}'.";
}
