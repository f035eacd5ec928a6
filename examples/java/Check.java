import com.google.gson.Gson;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.StatusRuntimeException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import refrain.v1.Decision.CheckRequest;
import refrain.v1.DecisionServiceGrpc;
import refrain.v1.Types.Decision;
import refrain.v1.Types.Identifier;

/** A check that fails closed. */
public final class Check {
  /**
   * Connects to every address of a target such as {@code dns:///refrain.example.org:7400}. Share
   * one channel in an application. Health checking needs {@code grpc-services} on the class path.
   */
  static ManagedChannel connect(String target) {
    var json = Check.class.getResourceAsStream("/grpc_service_config.json");
    @SuppressWarnings("unchecked")
    Map<String, ?> config =
        new Gson().fromJson(new InputStreamReader(json, StandardCharsets.UTF_8), Map.class);
    // Behind a proxy, call config.remove("healthCheckConfig"). With TLS, omit usePlaintext().
    return ManagedChannelBuilder.forTarget(target)
        .defaultServiceConfig(config)
        .enableRetry()
        // This is the shortest interval that gRPC for Java accepts.
        .keepAliveTime(10, TimeUnit.SECONDS)
        .keepAliveTimeout(2, TimeUnit.SECONDS)
        .usePlaintext()
        .build();
  }

  /** Returns true only for an ALLOW. An error, a timeout or an unknown decision denies. */
  static boolean isAllowed(ManagedChannel channel, String email, String purpose) {
    var person = Identifier.newBuilder().setType("email").setValue(email);
    var request =
        CheckRequest.newBuilder().addIdentifiers(person).setPurpose(purpose).setService("shop");
    // A deadline is a point in time, so each call needs a new one.
    var stub = DecisionServiceGrpc.newBlockingStub(channel).withDeadlineAfter(10, TimeUnit.SECONDS);
    try {
      return stub.check(request.build()).getDecision() == Decision.DECISION_ALLOW;
    } catch (StatusRuntimeException error) {
      System.err.println("no decision: " + error.getMessage());
      return false;
    }
  }

  /** Accepts TARGET, EMAIL and PURPOSE. Exits with 0 for an ALLOW, and otherwise with 3. */
  public static void main(String[] args) {
    ManagedChannel channel = connect(args[0]);
    boolean allowed = isAllowed(channel, args[1], args[2]);
    channel.shutdownNow();
    System.out.println(allowed ? "ALLOW" : "DENY");
    System.exit(allowed ? 0 : 3);
  }
}
