/* For test_levada.py: decodes a line of hex with levada.h, and prints the result. Without arguments the line is a batch, and the output
 * has a line for each record and one for success or failure. With an argument it is a JSON text. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "levada.h"

static void print(levada_bytes bytes) {
  if (!bytes.ptr) printf(" null");
  else putchar(' ');
  for (size_t at = 0; bytes.ptr && at < bytes.len; at++) printf("%02x", bytes.ptr[at]);
}

int main(int count, char **) {
  /* Exactly as large as the input, so that the sanitizer finds a read beyond the end. */
  size_t length = 0;
  uint8_t *bytes = malloc(1 << 20);
  while (scanf("%2hhx", &bytes[length]) == 1) length++;
  bytes = realloc(bytes, length + !length);
  if (count > 1) {
    uint8_t *text = malloc(length + !length);
    size_t text_length = 0;
    const uint8_t *rest = levada_text(bytes, bytes + length, text, &text_length);
    printf("%d", rest ? (int)(rest - bytes) : -1);
    print((levada_bytes){text, text_length});
    printf("\n");
    free(text);
  } else {
    levada_batch batch;
    levada_record record;
    levada_open(&batch, bytes, length);
    while (!batch.failed && levada_next(&batch, &record)) {
      printf("%.*s %" PRIu32 " %" PRIu64 " %" PRId64, (int)record.topic.len, (const char *)record.topic.ptr, record.partition,
             record.offset, record.timestamp_ms);
      print(record.key);
      print(record.value);
      printf("\n");
    }
    printf("%s %" PRId64 " %" PRIu64 "\n", batch.failed ? "failed" : "read", batch.time_ms, batch.seed);
  }
  free(bytes);
}
