using Microsoft.Azure.WebJobs;
using Microsoft.Azure.WebJobs.Host.Config;

namespace Outlast.FunctionHost;

/// <summary>Passes requests to the extension's HTTP API in memory. Nothing listens at its URL.</summary>
internal sealed class Webhooks : IWebHookProvider
{
    private const string Url = "http://app.invalid/runtime/webhooks/durabletask";

    public static async Task<object?> SendAsync(IAsyncConverter<HttpRequestMessage, HttpResponseMessage> extension, string method, string path, string? page)
    {
        const string PageHeader = "x-ms-continuation-token";
        using var request = new HttpRequestMessage(new(method), $"{Url}/{path}");
        if (page is not null)
        {
            request.Headers.Add(PageHeader, page);
        }
        using var response = await extension.ConvertAsync(request, default);
        return new
        {
            status = (int)response.StatusCode,
            body = LineRpc.Parse(await response.Content.ReadAsStringAsync()),
            next = response.Headers.TryGetValues(PageHeader, out var tokens) ? tokens.FirstOrDefault(token => token != "") : null,
        };
    }

    public Uri GetUrl(IExtensionConfigProvider extension) => new(Url);
}
