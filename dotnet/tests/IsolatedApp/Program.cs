using Microsoft.Azure.Functions.Worker;
using Microsoft.DurableTask;
using Microsoft.Extensions.Hosting;

new HostBuilder().ConfigureFunctionsWorkerDefaults().Build().Run();

namespace IsolatedApp
{
    public static class Functions
    {
        [Function(nameof(Greet))]
        public static Task<string> Greet([OrchestrationTrigger] TaskOrchestrationContext context) =>
            context.CallActivityAsync<string>(nameof(Hello), "world");

        [Function(nameof(Hello))]
        public static string Hello([ActivityTrigger] string name) => $"hello {name}";
    }
}
