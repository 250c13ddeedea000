import com.google.protobuf.Empty;
import com.google.protobuf.StringValue;
import io.grpc.CallOptions;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import java.util.HashMap;
import java.util.Scanner;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** An xDS client of grpc-java. See xds/clients.ts for its input and output. */
public class Client {
  static final MethodDescriptor<Empty, StringValue> NAME =
      MethodDescriptor.newBuilder(
              ProtoUtils.marshaller(Empty.getDefaultInstance()),
              ProtoUtils.marshaller(StringValue.getDefaultInstance()))
          .setType(MethodDescriptor.MethodType.UNARY)
          .setFullMethodName("interop.Backend/Name")
          .build();

  public static void main(String[] args) {
    var channels = new HashMap<String, ManagedChannel>();
    var threads = Executors.newCachedThreadPool();
    for (var words = new Scanner(System.in); words.hasNext(); ) {
      var id = words.next();
      var channel =
          channels.computeIfAbsent(
              words.next(), target -> Grpc.newChannelBuilder(target, InsecureChannelCredentials.create()).build());
      threads.execute(() -> System.out.println(id + " " + call(channel)));
    }
    System.exit(0);
  }

  static String call(ManagedChannel channel) {
    var options = CallOptions.DEFAULT.withDeadlineAfter(10, TimeUnit.SECONDS);
    try {
      return "0 " + ClientCalls.blockingUnaryCall(channel, NAME, options, Empty.getDefaultInstance()).getValue();
    } catch (StatusRuntimeException error) {
      return error.getStatus().getCode().value() + " " + error.getMessage().replace('\n', ' ');
    }
  }
}
