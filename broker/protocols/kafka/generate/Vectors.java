// Lets Kafka's client library read and write messages. Each line of the input is "KEY request|response VERSION HEX". The
// output has the same line with the library's bytes, followed by its fields.
//
//     java -cp kafka-clients-4.3.0.jar broker/protocols/kafka/generate/Vectors.java < lines > broker/protocols/kafka/tests/kafka-clients.txt

import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.Scanner;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.ObjectSerializationCache;

class Vectors {
    public static void main(String[] arguments) {
        var input = new Scanner(System.in);
        while (input.hasNext()) {
            var api = ApiMessageType.fromApiKey(input.nextShort());
            var direction = input.next();
            var version = input.nextShort();
            var message = direction.equals("request") ? api.newRequest() : api.newResponse();
            message.read(new ByteBufferAccessor(ByteBuffer.wrap(HexFormat.of().parseHex(input.next()))), version);
            var cache = new ObjectSerializationCache();
            var written = ByteBuffer.allocate(message.size(cache, version));
            message.write(new ByteBufferAccessor(written), cache, version);
            var hex = HexFormat.of().formatHex(written.array());
            System.out.printf("%d %s %d %s %s%n", api.apiKey(), direction, version, hex, message);
        }
    }
}
