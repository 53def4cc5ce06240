using DurableTask.Core.Entities;
using Outlast.DurableFunctions.Conversion;
using Outlast.DurableFunctions.Transport;

namespace Outlast.DurableFunctions.Client;

/// <summary>Reads, lists and cleans up entities, in both of the extension's modes.</summary>
internal sealed class EntityQueries(HubConnection connection) : EntityBackendQueries
{
    public override async Task<EntityMetadata?> GetEntityAsync(
        EntityId id, bool includeState = false, bool includeStateless = false, CancellationToken cancellation = default)
    {
        var request = new P.GetEntityRequest { InstanceId = id.ToString(), IncludeState = includeState };
        var found = await connection.CallAsync((node, call) => node.Hub.GetEntityAsync(request, call), cancellation);
        return found.Entity is { } entity && (found.Exists || includeStateless) ? ToCore(entity) : null;
    }

    public override async Task<EntityQueryResult> QueryEntitiesAsync(EntityQuery query, CancellationToken cancellation)
    {
        var filter = new P.EntityQuery
        {
            InstanceIdStartsWith = query.InstanceIdStartsWith,
            LastModifiedFrom = Values.ToBound(query.LastModifiedFrom),
            LastModifiedTo = Values.ToBound(query.LastModifiedTo),
            IncludeState = query.IncludeState,
            IncludeTransient = query.IncludeTransient,
            PageSize = query.PageSize,
            ContinuationToken = query.ContinuationToken,
        };
        var page = await connection.CallAsync((node, call) => node.Hub.QueryEntitiesAsync(new() { Query = filter }, call), cancellation);
        return new() { Results = [.. page.Entities.Select(ToCore)], ContinuationToken = page.ContinuationToken };
    }

    /// <summary>Processes all pages, because the classic client ignores a continuation token.</summary>
    public override async Task<CleanEntityStorageResult> CleanEntityStorageAsync(
        CleanEntityStorageRequest request = default, CancellationToken cancellation = default)
    {
        var next = new P.CleanEntityStorageRequest { RemoveEmptyEntities = request.RemoveEmptyEntities, ReleaseOrphanedLocks = request.ReleaseOrphanedLocks };
        var total = new CleanEntityStorageResult();
        do
        {
            var page = await connection.CallAsync((node, call) => node.Hub.CleanEntityStorageAsync(next, call), cancellation);
            total.EmptyEntitiesRemoved += page.EmptyEntitiesRemoved;
            total.OrphanedLocksReleased += page.OrphanedLocksReleased;
            next.ContinuationToken = page.ContinuationToken;
        }
        while (next.ContinuationToken is not null);
        return total;
    }

    private static EntityMetadata ToCore(P.EntityMetadata entity) => new()
    {
        EntityId = EntityId.FromString(entity.InstanceId),
        LastModifiedTime = entity.LastModifiedTime.ToDateTime(),
        BacklogQueueSize = entity.BacklogQueueSize,
        LockedBy = entity.LockedBy,
        SerializedState = entity.SerializedState,
    };
}
