/** A worker for the code check: Candidate HOST:PORT RELEASE. The release "bad" returns before its second step. */
public final class Candidate {
    public static void main(String[] arguments) {
        new Hub(arguments[0], "default")
                .worker()
                .orchestration("order", context -> {
                    context.callActivity("step").await();
                    if (arguments[1].equals("bad")) {
                        return;
                    }
                    context.callActivity("step").await();
                    context.setCustomStatus("waiting");
                    context.waitForExternalEvent("approval").await();
                })
                .activity("step", context -> null)
                .start();
    }

    private Candidate() {}
}
