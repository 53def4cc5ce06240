using Microsoft.Azure.WebJobs.Extensions.DurableTask;

namespace Outlast.DurableFunctions;

/// <summary>How many work items of each kind one host holds at once, and the operations per entity batch.</summary>
internal sealed record ConcurrencyLimits(int Orchestrations, int Activities, int Entities, int? EntityBatchSize)
{
    public static ConcurrencyLimits From(DurableTaskOptions options)
    {
        var byDefault = 10 * Environment.ProcessorCount;
        return new(
            options.MaxConcurrentOrchestratorFunctions ?? byDefault,
            options.MaxConcurrentActivityFunctions ?? byDefault,
            options.MaxConcurrentEntityFunctions ?? byDefault,
            options.MaxEntityOperationBatchSize);
    }
}
