using Microsoft.DurableTask.Entities;

namespace Outlast.Sdk.Tests;

public sealed class Counter : TaskEntity<int>
{
    public static EntityInstanceId Id(string key) => new(nameof(Counter), key);

    public int Add(int amount) => State += amount;

    public void Set(int value) => State = value;

    public void AddAndFail(int amount) => throw new IOException($"failed at {Add(amount)}");

    public string Pad(int length) => $"{State}".PadLeft(length);

    public void Forward(int amount) => Context.SignalEntity(Id("forwarded"), nameof(Add), amount);

    public void Report(string id) => Context.ScheduleNewOrchestration("Report", State, new StartOrchestrationOptions(id));
}
