import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;

/** An orchestration whose first replays have incompatible code, on a hub that holds instances: Holding HOST:PORT. */
public final class Holding {
    public static void main(String[] arguments) {
        var runs = new AtomicInteger();
        var packed = new AtomicInteger();
        var hasMoved = new AtomicBoolean();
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
                    .orchestration("pair", context -> {
                        var first = context.callActivity("pack", Integer.class);
                        // The SDK ignores the mismatch inside this await, and requests the second step again.
                        if (context.getIsReplaying() && !hasMoved.get()) {
                            first.await();
                            hasMoved.set(true);
                        }
                        context.callActivity("pack", Integer.class).await();
                        context.complete(first.await());
                    })
                    .activity("pack", context -> packed.incrementAndGet())
                    .activity("charge", context -> "charged")
                    .start();
            Hub.same(hub.output(hub.start("order", null), String.class), "charged");
            hub.output(hub.start("pair", null), Integer.class);
            Hub.same(packed.get(), 2);
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        // Threads of the SDK's workers never end.
        System.exit(0);
    }

    private Holding() {}
}
