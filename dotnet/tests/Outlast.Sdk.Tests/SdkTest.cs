using Grpc.Net.Client;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Outlast.Sdk.Tests;

/// <summary>Gives each test its own node, and runs the published SDK's client and workers against it.</summary>
public abstract class SdkTest : IAsyncLifetime
{
    private readonly List<IHost> hosts = [];
    private readonly List<GrpcChannel> channels = [];
    private Action<DurableTaskRegistry> register = _ => { };

    protected OutlastNode Node { get; } = new();

    protected DurableTaskClient Client { get; set; } = null!;

    public virtual async Task InitializeAsync()
    {
        Node.Settings["hubs.partitions"] = "4";
        await Node.StartAsync();
        await Node.CliAsync("hub", "create", "default");
        Client = NewClient(Connect(Node.GrpcUrl));
    }

    public async Task DisposeAsync()
    {
        using (Node)
        {
            await Task.WhenAll(hosts.Select(StopAsync));
            hosts.ForEach(host => host.Dispose());
            channels.ForEach(channel => channel.Dispose());
        }
    }

    protected GrpcChannel Connect(string url, GrpcChannelOptions? options = null)
    {
        channels.Add(GrpcChannel.ForAddress(url, options ?? new() { HttpHandler = new SocketsHttpHandler { UseProxy = false } }));
        return channels[^1];
    }

    protected DurableTaskClient NewClient(GrpcChannel channel) =>
        NewHost(services => services.AddDurableTaskClient(client =>
            client.UseGrpc(channel).Configure(options => options.EnableEntitySupport = true)))
        .Services.GetRequiredService<DurableTaskClient>();

    /// <summary>Registers an orchestration with the workers that start later.</summary>
    protected void Orchestration<T>(string name, Func<TaskOrchestrationContext, Task<T>> run) =>
        register += tasks => tasks.AddOrchestratorFunc(name, run);

    protected void Orchestration<TInput, T>(string name, Func<TaskOrchestrationContext, TInput, Task<T>> run) =>
        register += tasks => tasks.AddOrchestratorFunc(name, run);

    protected void Activity<TInput, T>(string name, Func<TInput, T> run) =>
        Activity(name, (TInput input) => Task.FromResult(run(input)));

    protected void Activity<TInput, T>(string name, Func<TInput, Task<T>> run) =>
        register += tasks => tasks.AddActivityFunc<TInput, T>(name, (_, input) => run(input));

    protected async Task<IHost> StartWorkerAsync(Action<IDurableTaskWorkerBuilder>? configure = null)
    {
        var host = NewHost(services => services.AddDurableTaskWorker(worker =>
        {
            worker.UseGrpc(Connect(Node.GrpcUrl)).AddTasks(register).Configure(options => options.EnableEntitySupport = true);
            configure?.Invoke(worker);
        }));
        await host.StartAsync();
        return host;
    }

    protected static Task StopAsync(IHost worker) => worker.StopAsync().WaitAsync(Wait.Limit);

    protected Task<string> StartAsync(string name, object? input = null, string? id = null) =>
        Client.ScheduleNewOrchestrationInstanceAsync(name, input, new StartOrchestrationOptions(id));

    protected async Task<T?> RunAsync<T>(string name, object? input = null) => await OutputAsync<T>(await StartAsync(name, input));

    protected async Task<T?> OutputAsync<T>(string id) => (await EndsAsync(id, Completed)).ReadOutputAs<T>();

    protected async Task<TaskFailureDetails> FailureAsync(string id) => (await EndsAsync(id, Failed)).FailureDetails!;

    protected async Task<OrchestrationMetadata> EndsAsync(string id, OrchestrationRuntimeStatus status)
    {
        var instance = await Client.WaitForInstanceCompletionAsync(id, true).WaitAsync(Wait.Limit);
        Assert.True(instance.RuntimeStatus == status, $"{id} is {instance.RuntimeStatus}: {instance.FailureDetails}");
        return instance;
    }

    protected Task StartedAsync(string id) => Client.WaitForInstanceStartAsync(id).WaitAsync(Wait.Limit);

    protected async Task<OrchestrationRuntimeStatus?> StatusAsync(string id) => (await Client.GetInstanceAsync(id))?.RuntimeStatus;

    protected Task CustomStatusAsync(string id, string status) =>
        Wait.ForAsync(() => Client.GetInstanceAsync(id, true), instance => instance?.ReadCustomStatusAs<string>() == status);

    protected Task HistoryHasAsync<TEvent>(string id, int count) =>
        Wait.ForAsync(() => Client.GetOrchestrationHistoryAsync(id), history => history.OfType<TEvent>().Count() >= count);

    protected static TaskOptions Attempts(int count) => TaskOptions.FromRetryPolicy(new(count, TimeSpan.FromMilliseconds(10)));

    protected static async Task<StatusCode> RefusalAsync(Func<Task> call) => (await Assert.ThrowsAsync<RpcException>(call)).StatusCode;

    private IHost NewHost(Action<IServiceCollection> configure)
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        configure(builder.Services);
        hosts.Add(builder.Build());
        return hosts[^1];
    }
}
