// Creates a flagd provider that sends ONEVALUE_TOKEN over TLS. See docs/guides/providers.md.

import dev.openfeature.contrib.providers.flagd.FlagdOptions;
import dev.openfeature.contrib.providers.flagd.FlagdProvider;
import io.grpc.Metadata;
import io.grpc.stub.MetadataUtils;
import java.util.List;

class Providers {
    static FlagdProvider withToken() {
        var headers = new Metadata();
        var authorization = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
        headers.put(authorization, "Bearer " + System.getenv("ONEVALUE_TOKEN"));
        var interceptors = List.of(MetadataUtils.newAttachHeadersInterceptor(headers));
        return new FlagdProvider(FlagdOptions.builder().clientInterceptors(interceptors).build());
    }
}
