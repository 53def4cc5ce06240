using Microsoft.Azure.WebJobs;
using Microsoft.Azure.WebJobs.Extensions.DurableTask;
using Microsoft.Azure.WebJobs.Hosting;
using Microsoft.Extensions.DependencyInjection;

[assembly: WebJobsStartup(typeof(Outlast.DurableFunctions.OutlastStartup))]

namespace Outlast.DurableFunctions;

/// <summary>Offers the storage provider type <c>outlast</c> to the Durable Functions extension.</summary>
public sealed class OutlastStartup : IWebJobsStartup
{
    /// <inheritdoc/>
    public void Configure(IWebJobsBuilder builder) =>
        builder.Services.AddSingleton<IDurabilityProviderFactory, OutlastProviderFactory>();
}
