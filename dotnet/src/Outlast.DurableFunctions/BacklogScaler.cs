using Microsoft.Azure.WebJobs.Host.Scale;
using Outlast.DurableFunctions.Dispatch;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions;

/// <summary>
/// Requests enough hosts for the work that is available to this site, and at least one: the lease leaves a site
/// without workers, and does not move to one. A passive slot needs none, and a passive app one to take over.
/// </summary>
internal sealed class BacklogScaler(string functionId, HubConnection connection, OrchestrationService service) : ITargetScaler
{
    public TargetScalerDescriptor TargetScalerDescriptor { get; } = new(functionId);

    public async Task<TargetScalerResult> GetScaleResultAsync(TargetScalerContext context)
    {
        if (service.IsPassiveSlot || service.IsPassiveApp)
        {
            return new() { TargetWorkerCount = service.IsPassiveSlot ? 0 : 1 };
        }
        var limits = service.Limits;
        var backlog = await connection.CallAsync((node, call) => node.Lease.GetBacklogAsync(new(), call));
        double[] hosts =
        [
            1,
            (double)backlog.Orchestrations / limits.Orchestrations,
            (double)backlog.Activities / limits.Activities,
            (double)backlog.Entities / limits.Entities,
        ];
        return new() { TargetWorkerCount = (int)Math.Ceiling(hosts.Max()) };
    }
}
