import static com.microsoft.durabletask.OrchestrationRuntimeStatus.FAILED;

import com.microsoft.durabletask.CompositeTaskFailedException;
import com.microsoft.durabletask.RetryPolicy;
import com.microsoft.durabletask.Task;
import com.microsoft.durabletask.TaskFailedException;
import com.microsoft.durabletask.TaskOptions;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;

/** Steps that fail, and what their orchestrations make of it. */
final class Failures {
    static void addTo(Map<String, Main.Scenario> all) {
        all.put("an_activity_is_retried_by_policy_or_by_handler", Failures::retries);
        all.put("a_child_is_retried", Failures::retriedChild);
        all.put("a_failure_keeps_its_type_and_message_through_a_child", Failures::types);
        all.put("all_failures_of_a_fan_out_are_told", Failures::fanOut);
        all.put("a_result_that_is_more_than_a_message_fails_its_activity", Failures::tooLarge);
    }

    /** As many attempts as a worker needs that knows what it does. */
    private static final TaskOptions BY_POLICY = new TaskOptions(new RetryPolicy(3, Duration.ofMillis(50)));

    private static final TaskOptions BY_HANDLER = new TaskOptions(retry ->
            retry.getLastFailure().isCausedBy(IllegalStateException.class) && retry.getLastAttemptNumber() < 3);

    private static void retries(Hub hub) throws Exception {
        var attempts = new ConcurrentHashMap<String, AtomicInteger>();
        hub.worker()
                .orchestration("by policy", context -> {
                    context.complete(context.callActivity("flaky", context.getInput(String.class), BY_POLICY, Integer.class).await());
                })
                .orchestration("by handler", context -> {
                    context.complete(context.callActivity("flaky", context.getInput(String.class), BY_HANDLER, Integer.class).await());
                })
                .activity("flaky", context -> {
                    var key = context.getInput(String.class);
                    int attempt = attempts.computeIfAbsent(key, any -> new AtomicInteger()).incrementAndGet();
                    if (attempt < 3 || key.startsWith("never")) {
                        throw new IllegalStateException("attempt " + attempt);
                    }
                    return attempt;
                })
                .start();
        for (var way : List.of("by policy", "by handler")) {
            var lucky = hub.start(way, "third " + way);
            var unlucky = hub.start(way, "never " + way);
            Hub.same(hub.output(lucky, Integer.class), 3);
            var failure = hub.ended(unlucky, FAILED).getFailureDetails();
            Hub.same(failure.getErrorMessage().contains("attempt 3"), true);
            Hub.same(attempts.get("never " + way).get(), 3);
        }
    }

    private static void retriedChild(Hub hub) throws Exception {
        var runs = new AtomicInteger();
        hub.worker()
                .orchestration("parent", context -> {
                    context.complete(context.callSubOrchestrator("child", null, null, BY_POLICY, Integer.class).await());
                })
                .orchestration("child", context -> {
                    if (runs.incrementAndGet() < 3) {
                        throw new IllegalStateException("not yet");
                    }
                    context.complete(runs.get());
                })
                .start();
        Hub.same(hub.output(hub.start("parent", null), Integer.class), 3);
    }

    private static void types(Hub hub) throws Exception {
        hub.worker()
                .orchestration("parent", context -> {
                    try {
                        context.callSubOrchestrator("child", null, null, Void.class).await();
                    } catch (TaskFailedException failed) {
                        var details = failed.getErrorDetails();
                        context.complete(List.of(failed.getTaskName(), details.getErrorType(), details.getErrorMessage()));
                    }
                })
                .orchestration("child", context -> {
                    try {
                        context.callActivity("broken").await();
                    } catch (TaskFailedException failed) {
                        if (failed.getErrorDetails().isCausedBy(ArithmeticException.class)) {
                            throw new UnsupportedOperationException(failed.getErrorDetails().getErrorMessage());
                        }
                    }
                })
                .activity("broken", context -> 1 / (context.getName().length() - 6))
                .start();
        var told = List.of("child", "java.lang.UnsupportedOperationException", "/ by zero");
        Hub.same(hub.output(hub.start("parent", null), List.class), told);
    }

    private static void tooLarge(Hub hub) throws Exception {
        hub.worker()
                .orchestration("greed", context -> context.callActivity("hoard").await())
                .activity("hoard", context -> "x".repeat(18 << 20))
                .start();
        var failure = hub.ended(hub.start("greed", null), FAILED).getFailureDetails();
        Hub.same(failure.getErrorMessage().contains("too large"), true);
    }

    private static void fanOut(Hub hub) throws Exception {
        hub.worker()
                .orchestration("all", context -> {
                    List<Task<Integer>> tasks = List.of(
                            context.callActivity("even", 1, Integer.class),
                            context.callActivity("even", 2, Integer.class),
                            context.callActivity("even", 3, Integer.class));
                    try {
                        context.allOf(tasks).await();
                    } catch (CompositeTaskFailedException failed) {
                        context.complete(failed.getExceptions().stream()
                                .map(each -> ((TaskFailedException) each).getErrorDetails().getErrorMessage())
                                .toList());
                    }
                })
                .activity("even", context -> {
                    int number = context.getInput(Integer.class);
                    if (number % 2 != 0) {
                        throw new IllegalArgumentException(number + " is odd");
                    }
                    return number;
                })
                .start();
        Hub.same(hub.output(hub.start("all", null), List.class), List.of("1 is odd", "3 is odd"));
    }

    private Failures() {}
}
