using System.Reflection;
using System.Reflection.Emit;
using Microsoft.Azure.WebJobs;

namespace Outlast.FunctionHost;

/// <summary>The app's functions. Like the Functions host, it generates a method for each out-of-process function.</summary>
public sealed class FunctionCatalog : ITypeLocator
{
    private static readonly List<Func<object, Task<object?>>> Handlers = [];
    private readonly List<Type> types = [];
    private readonly ModuleBuilder module =
        AssemblyBuilder.DefineDynamicAssembly(new("Functions"), AssemblyBuilderAccess.Run).DefineDynamicModule("Functions");

    public static Task<object?> Dispatch(int index, object input) => Handlers[index](input);

    /// <summary>The form in which the extension receives a language worker's failure.</summary>
    public static Exception WorkerFailure(string message) => new($"Result: Failure\nException: {message}\nStack: ");

    public IReadOnlyList<Type> GetTypes() => types;

    public void Add(Type inProcessFunctions) => types.Add(inProcessFunctions);

    /// <summary>The extension treats a function as out-of-process if its trigger parameter is a string.</summary>
    public void Add<TTrigger>(string name, Func<string, Task<object?>> handler)
    {
        var type = module.DefineType(name, TypeAttributes.Public);
        var method = type.DefineMethod("Run", MethodAttributes.Public | MethodAttributes.Static, typeof(Task<object>), [typeof(string)]);
        method.SetCustomAttribute(new(typeof(FunctionNameAttribute).GetConstructors()[0], [name]));
        method.DefineParameter(1, default, "input").SetCustomAttribute(new(typeof(TTrigger).GetConstructor([])!, []));
        var body = method.GetILGenerator();
        body.Emit(OpCodes.Ldc_I4, Handlers.Count);
        body.Emit(OpCodes.Ldarg_0);
        body.Emit(OpCodes.Call, typeof(FunctionCatalog).GetMethod(nameof(Dispatch))!);
        body.Emit(OpCodes.Ret);
        Handlers.Add(input => handler((string)input));
        types.Add(type.CreateType());
    }
}
