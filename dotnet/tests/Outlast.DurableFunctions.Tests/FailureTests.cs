using DurableTask.Core;
using Outlast.DurableFunctions.Conversion;

namespace Outlast.DurableFunctions.Tests;

public sealed class FailureTests
{
    [Theory]
    [InlineData("reason", null, false)]
    [InlineData("reason", """{"$type":"Shop.Declined, Shop"}""", false)]
    [InlineData("reason", """{"$type":"Shop.Declined, Shop","InnerException":{"Message":null,"InnerException":7}}""", false)]
    [InlineData("reason", """{"$type":"Shop.Declined, Shop","InnerException":{""", false)]
    [InlineData("declined", null, true)]
    [InlineData("reason", "details", true)]
    public void FailureSurvivesTheProtocol(string reason, string? details, bool isStructured)
    {
        var properties = new Dictionary<string, object?> { ["card"] = new { limit = 1.5, flags = new object?[] { true, null, "2027-01-01T00:00:00+01:00" } } };
        var structured = new FailureDetails("Declined", "declined", "stack", new("Inner", "cause", null, null, false), true, properties);
        var failure = new Failure(reason, details, isStructured ? structured : null);
        Assert.Equal(Json.Write(failure), Json.Write(Failure.From(failure.ToProto())));
    }

    [Fact]
    public void ServersEntityFailureIsReadableByClassicCallers()
    {
        var response = EntityResponse.From(new() { ErrorType = "EntityStuck", ErrorMessage = "resume it" });
        Assert.Equal(("EntityStuck", "\"resume it\""), (response.ExceptionType, response.Result));
    }
}
