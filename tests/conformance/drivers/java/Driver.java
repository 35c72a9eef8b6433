import com.fasterxml.jackson.databind.ObjectMapper;
import dev.openfeature.contrib.providers.flagd.FlagdProvider;
import dev.openfeature.sdk.Client;
import dev.openfeature.sdk.ImmutableContext;
import dev.openfeature.sdk.OpenFeatureAPI;
import dev.openfeature.sdk.Structure;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** The conformance driver for flagd's Java provider. ../../programs.py describes the protocol. */
public class Driver {
    private static final long SAMPLE_INTERVAL_MS = 50;
    private static final Client CLIENT = OpenFeatureAPI.getInstance().getClient();
    private static String lastSample = "";

    public record Question(String flag, String user, Map<String, Object> attributes, String kind) {}

    private static String evaluate(Question[] questions) {
        var results = new StringBuilder();
        for (var question : questions) {
            var attributes = Structure.mapToStructure(question.attributes()).asMap();
            var context = new ImmutableContext(question.user(), attributes);
            if ("string".equals(question.kind())) {
                results.append(CLIENT.getStringValue(question.flag(), "-", context).charAt(0));
                continue;
            }
            if ("integer".equals(question.kind())) {
                results.append(CLIENT.getIntegerValue(question.flag(), -1, context).toString().charAt(0));
                continue;
            }
            var details = CLIENT.getBooleanDetails(question.flag(), false, context);
            if (details.getErrorCode() != null) {
                results.append('-');
            } else {
                results.append(details.getValue() ? '1' : '0');
            }
        }
        return results.toString();
    }

    private static void sample(Question[] questions) {
        var results = evaluate(questions);
        if (!results.equals(lastSample)) {
            System.out.println("reads " + results);
        }
        lastSample = results;
    }

    public static void main(String[] flags) throws Exception {
        try {
            // Providers.java is in examples/flagd/java.
            var provider = System.getenv("ONEVALUE_TOKEN") == null ? new FlagdProvider() : Providers.withToken();
            OpenFeatureAPI.getInstance().setProviderAndWait(provider);
        } catch (RuntimeException error) {
            System.err.println(error); // the provider retries
        }
        var followed = Arrays.stream(flags)
                .map(flag -> new Question(flag, "", Map.of(), "boolean"))
                .toArray(Question[]::new);
        Executors.newSingleThreadScheduledExecutor()
                .scheduleWithFixedDelay(() -> sample(followed), 0, SAMPLE_INTERVAL_MS, TimeUnit.MILLISECONDS);

        var json = new ObjectMapper();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (var line = input.readLine(); line != null; line = input.readLine()) {
            System.out.println("results " + evaluate(json.readValue(line, Question[].class)));
        }
        System.exit(0);
    }
}
