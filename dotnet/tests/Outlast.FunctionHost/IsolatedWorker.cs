using System.Text.Json;
using Microsoft.Azure.WebJobs.Extensions.DurableTask;
using Microsoft.DurableTask;
using Microsoft.DurableTask.Entities;
using Microsoft.DurableTask.Worker;
using Microsoft.DurableTask.Worker.Grpc;
using Microsoft.Extensions.DependencyInjection;

namespace Outlast.FunctionHost;

/// <summary>Passes invocations to the runners that the .NET isolated worker uses, without its process boundary.</summary>
internal sealed class IsolatedWorker(FunctionCatalog catalog)
{
    private readonly IServiceProvider services = new ServiceCollection()
        .AddLogging().AddSingleton(new DurableTaskWorkerOptions { EnableEntitySupport = true }).BuildServiceProvider();

    public void AddOrchestrator<TInput, TOutput>(Func<TaskOrchestrationContext, TInput, Task<TOutput>> function) =>
        catalog.Add<OrchestrationTriggerAttribute>(function.Method.Name, request =>
            Task.Run<object?>(() => GrpcOrchestrationRunner.LoadAndRun(request, FuncTaskOrchestrator.Create(function), services)));

    public void AddEntity<TEntity>()
        where TEntity : ITaskEntity, new() =>
        catalog.Add<EntityTriggerAttribute>(typeof(TEntity).Name, async request => await GrpcEntityRunner.LoadAndRunAsync(request, new TEntity(), services));

    public void AddActivity<TInput>(string name, Func<TInput, object> function) => catalog.Add<ActivityTriggerAttribute>(name, input =>
    {
        try
        {
            return Task.FromResult<object?>(function(JsonSerializer.Deserialize<TInput>(input)!));
        }
        catch (Exception error)
        {
            throw FunctionCatalog.WorkerFailure(JsonSerializer.Serialize(Describe(error)));
        }
    });

    /// <summary>The JSON form of <c>TaskFailureDetails</c>, in which the worker reports an activity's exception.</summary>
    private static object? Describe(Exception? error) =>
        error is null ? null : new { errorType = error.GetType().FullName, errorMessage = error.Message, innerFailure = Describe(error.InnerException) };
}
