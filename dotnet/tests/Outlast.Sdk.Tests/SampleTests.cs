namespace Outlast.Sdk.Tests;

public sealed class SampleTests : SdkTest
{
    [Fact]
    public async Task HelloPrintsItsExpectedOutput()
    {
        var expected = await File.ReadAllTextAsync(Path.Combine(TestEnvironment.RepositoryRoot, "samples/hello/output.txt"));
        var sample = Path.Combine(AppContext.BaseDirectory, "hello.dll");
        Assert.Equal(expected.TrimEnd(), await ChildProcess.RunAsync("dotnet", [sample, Node.Settings["grpc.listen"]]));
    }
}
