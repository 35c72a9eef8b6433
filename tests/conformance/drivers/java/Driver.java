import com.fasterxml.jackson.databind.ObjectMapper;
import dev.openfeature.contrib.providers.flagd.FlagdProvider;
import dev.openfeature.sdk.Client;
import dev.openfeature.sdk.ImmutableContext;
import dev.openfeature.sdk.OpenFeatureAPI;
import dev.openfeature.sdk.Structure;
import dev.openfeature.sdk.Value;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** The conformance driver for flagd's Java provider. ../../programs.py describes the protocol. */
public class Driver {
    private static final long SAMPLE_INTERVAL_MS = 50;
    private static final Client CLIENT = OpenFeatureAPI.getInstance().getClient();
    private static String lastSample = "";

    public record Question(String flag, String user, Map<String, Object> attributes, String kind, String type) {
        ImmutableContext context() {
            return new ImmutableContext(user, Structure.mapToStructure(attributes).asMap());
        }
    }

    /** Returns a value, and the name of its variant. */
    private static List<Object> detailsOf(Question question) {
        var details = switch (question.type()) {
            case "string" -> CLIENT.getStringDetails(question.flag(), "-", question.context());
            case "integer" -> CLIENT.getIntegerDetails(question.flag(), -1, question.context());
            case "float" -> CLIENT.getDoubleDetails(question.flag(), -1.0, question.context());
            default -> CLIENT.getObjectDetails(question.flag(), new Value("-"), question.context());
        };
        Object result = details.getValue();
        if (result instanceof Value value) {
            result = value.isStructure() ? value.asStructure().asObjectMap() : value.asObject();
        }
        return Arrays.asList(result, details.getVariant());
    }

    private static String evaluate(Question[] questions) {
        var results = new StringBuilder();
        for (var question : questions) {
            var context = question.context();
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
                .map(flag -> new Question(flag, "", Map.of(), "boolean", null))
                .toArray(Question[]::new);
        Executors.newSingleThreadScheduledExecutor()
                .scheduleWithFixedDelay(() -> sample(followed), 0, SAMPLE_INTERVAL_MS, TimeUnit.MILLISECONDS);

        var json = new ObjectMapper();
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (var line = input.readLine(); line != null; line = input.readLine()) {
            var questions = json.readValue(line, Question[].class);
            if (questions.length > 0 && "details".equals(questions[0].kind())) {
                var pairs = Arrays.stream(questions).map(Driver::detailsOf).toList();
                System.out.println("details " + json.writeValueAsString(pairs));
            } else {
                System.out.println("results " + evaluate(questions));
            }
        }
        System.exit(0);
    }
}
