import java.util.concurrent.atomic.AtomicInteger;

/** An orchestration whose first replays have incompatible code, on a hub that holds instances: Holding HOST:PORT. */
public final class Holding {
    public static void main(String[] arguments) {
        var runs = new AtomicInteger();
        try (var hub = new Hub(arguments[0], "default")) {
            hub.worker()
                    .orchestration("order", context -> {
                        int run = runs.incrementAndGet();
                        if (run == 2) {
                            return;
                        } else if (run == 3) {
                            throw new IllegalArgumentException("this release fails in replay");
                        }
                        context.complete(context.callActivity("charge", String.class).await());
                    })
                    .activity("charge", context -> "charged")
                    .start();
            Hub.same(hub.output(hub.start("order", null), String.class), "charged");
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        // Threads of the SDK's workers never end.
        System.exit(0);
    }

    private Holding() {}
}
