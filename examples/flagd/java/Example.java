// Evaluates two flags through flagd's provider. docs/guides/providers.md lists its environment variables.
//
// Add dev.openfeature.contrib.providers:flagd and dev.openfeature:sdk to your build. With provider 0.14.0 on a JDK, set
// FLAGD_COMPILE_TARGETING to "disabled", or the first evaluation takes 5 s. The provider logs a warning for each
// document that has a list as a value, so leave lists out of the selector.

import dev.openfeature.contrib.providers.flagd.FlagdProvider;
import dev.openfeature.sdk.MutableContext;
import dev.openfeature.sdk.OpenFeatureAPI;
import dev.openfeature.sdk.exceptions.OpenFeatureError;

public class Example {
    public static void main(String[] args) throws InterruptedException {
        try {
            OpenFeatureAPI.getInstance().setProviderAndWait(new FlagdProvider());
        } catch (OpenFeatureError error) {
            System.err.println(error); // the node is down, and the provider retries
        }
        var flags = OpenFeatureAPI.getInstance().getClient();
        var user = new MutableContext("acme").add("plan", "pro");
        while (true) {
            boolean checkout = flags.getBooleanValue("shop.checkout", false); // false is the default
            boolean nav = flags.getBooleanValue("shop.nav", false, user);
            System.out.println("checkout: " + checkout + " nav: " + nav);
            Thread.sleep(1000);
        }
    }
}
