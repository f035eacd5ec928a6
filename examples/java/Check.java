import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.StatusRuntimeException;
import java.util.concurrent.TimeUnit;
import refrain.v1.Decision.CheckRequest;
import refrain.v1.DecisionServiceGrpc;
import refrain.v1.Types.Decision;
import refrain.v1.Types.Identifier;

/** A check that fails closed. */
public final class Check {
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

  /** Accepts HOST:PORT, EMAIL and PURPOSE. Exits with 0 for an ALLOW, and otherwise with 3. */
  public static void main(String[] args) {
    // Share one channel in an application, and remove usePlaintext() for a node with TLS.
    ManagedChannel channel = ManagedChannelBuilder.forTarget(args[0]).usePlaintext().build();
    boolean allowed = isAllowed(channel, args[1], args[2]);
    channel.shutdownNow();
    System.out.println(allowed ? "ALLOW" : "DENY");
    System.exit(allowed ? 0 : 3);
  }
}
