#!/usr/bin/env bash
# Over WebSocket, OpenTelemetry's Java OpAMP client loses its first message, the only one that describes the agent.
#
# io.opentelemetry.contrib:opentelemetry-opamp-client 1.53.0-alpha passes its first message to OkHttp before the socket
# is open, and the message is dropped. The first message that the server receives therefore has sequence_num 2 or more
# and no agent_description, although the specification requires the full state in the first message of a connection. The
# agent has no description until the server requests it (ReportFullState).
#
# Needs JDK 17 and Maven. Exits with 0 if the bug reproduces, and with 1 otherwise.
set -euo pipefail

dir="$(mktemp -d)"
trap 'rm -rf "$dir"' EXIT
cd "$dir"

cat >pom.xml <<'POM'
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>finding</groupId><artifactId>finding</artifactId><version>0</version>
  <dependencies>
    <dependency><groupId>io.opentelemetry.contrib</groupId><artifactId>opentelemetry-opamp-client</artifactId><version>1.53.0-alpha</version></dependency>
    <dependency><groupId>com.squareup.wire</groupId><artifactId>wire-runtime-jvm</artifactId><version>5.5.0</version></dependency>
    <dependency><groupId>com.squareup.okhttp3</groupId><artifactId>okhttp-jvm</artifactId><version>5.3.2</version></dependency>
    <dependency><groupId>com.squareup.okhttp3</groupId><artifactId>mockwebserver3</artifactId><version>5.3.2</version></dependency>
    <dependency><groupId>com.squareup.okio</groupId><artifactId>okio-jvm</artifactId><version>3.16.4</version></dependency>
  </dependencies>
</project>
POM

cat >Finding.java <<'JAVA'
import io.opentelemetry.opamp.client.OpampClient;
import io.opentelemetry.opamp.client.internal.connectivity.websocket.OkHttpWebSocket;
import io.opentelemetry.opamp.client.internal.request.delay.RetryPeriodicDelay;
import io.opentelemetry.opamp.client.internal.request.service.WebSocketRequestService;
import io.opentelemetry.opamp.client.internal.response.MessageData;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import mockwebserver3.MockResponse;
import mockwebserver3.MockWebServer;
import okhttp3.OkHttpClient;
import okhttp3.WebSocket;
import okhttp3.WebSocketListener;
import okio.ByteString;
import opamp.proto.AgentDescription;
import opamp.proto.AgentToServer;
import opamp.proto.AnyValue;
import opamp.proto.KeyValue;
import opamp.proto.ServerErrorResponse;

public final class Finding implements OpampClient.Callbacks {
  private static final int ROUNDS = 3;

  public void onConnect(OpampClient client) {}
  public void onConnectFailed(OpampClient client, Throwable error) {}
  public void onErrorResponse(OpampClient client, ServerErrorResponse error) {}
  public void onMessage(OpampClient client, MessageData message) {}

  static KeyValue text(String key, String value) {
    return new KeyValue.Builder().key(key).value(new AnyValue.Builder().string_value(value).build()).build();
  }

  static AgentToServer first() throws Exception {
    LinkedBlockingQueue<AgentToServer> received = new LinkedBlockingQueue<>();
    MockWebServer server = new MockWebServer();
    server.enqueue(new MockResponse.Builder().webSocketUpgrade(new WebSocketListener() {
      @Override
      public void onMessage(WebSocket socket, ByteString bytes) {
        try {
          received.add(AgentToServer.ADAPTER.decode(bytes.substring(1)));
        } catch (java.io.IOException error) {
          throw new IllegalStateException(error);
        }
      }
    }).build());
    server.start();
    String endpoint = "ws://127.0.0.1:" + server.getPort() + "/v1/opamp";
    OkHttpClient over = new OkHttpClient();
    OpampClient client = OpampClient.builder()
        .setRequestService(WebSocketRequestService.create(
            OkHttpWebSocket.create(endpoint, over), RetryPeriodicDelay.create(Duration.ofSeconds(1))))
        .putIdentifyingAttribute("service.name", "checkout")
        .build(new Finding());
    AgentToServer message = null;
    // the client is silent until something changes: give it new values of another attribute until a message arrives
    for (int changes = 1; message == null && changes <= 50; changes++) {
      message = received.poll(200, TimeUnit.MILLISECONDS);
      if (message == null) {
        client.setAgentDescription(new AgentDescription.Builder()
            .identifying_attributes(List.of(text("service.name", "checkout")))
            .non_identifying_attributes(List.of(text("changes", Integer.toString(changes))))
            .build());
      }
    }
    // the client never answers a Close frame: everything ends with the process
    return message;
  }

  public static void main(String[] arguments) throws Exception {
    int lost = 0;
    for (int round = 1; round <= ROUNDS; round++) {
      AgentToServer message = first();
      System.out.println(message == null ? "nothing arrived"
          : "first message received: sequence_num " + message.sequence_num
              + ", described " + (message.agent_description != null));
      lost += message != null && message.sequence_num > 1 && message.agent_description == null ? 1 : 0;
    }
    System.out.println(lost + " of " + ROUNDS + " first messages were lost");
    System.exit(lost > 0 ? 0 : 1);
  }
}
JAVA

mvn -B -q org.apache.maven.plugins:maven-dependency-plugin:2.8:copy-dependencies -DoutputDirectory="$dir/jars" >maven.log 2>&1 ||
	{ cat maven.log; exit 2; }
javac -nowarn -cp 'jars/*' Finding.java 2>javac.log || { cat javac.log; exit 2; }
timeout 120 java -cp 'jars/*:.' Finding
