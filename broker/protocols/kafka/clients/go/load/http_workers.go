// Workers that use Levada's HTTP interface.

package main

import (
	"bytes"
	"encoding/json"
	"log"
	"net/http"
)

// The longest receipt, with its name and the delivery count after it.
const recordEndBytes = 128

type httpWorker struct {
	client http.Client
	// That of the queue.
	url      string
	response bytes.Buffer
	// What the next request accepts.
	receipts []string
}

// Each worker has its own connection.
func createQueue(url, order string, count int) (workers []worker) {
	url += "/v1/queues/" + newQueueName()
	for range count {
		workers = append(workers, &httpWorker{client: http.Client{Transport: &http.Transport{DisableCompression: true}}, url: url})
	}
	workers[0].(*httpWorker).call(http.MethodPut, "", map[string]any{"topic": largeTopic, "config": map[string]string{"order": order}})
	return workers
}

// Only searches the response for its receipts: the workers of a share group do not decode their records either.
func (w *httpWorker) receive(recordsMax int32) int64 {
	request := map[string]any{"max_records": recordsMax, "wait_ms": workerWaitMs}
	if len(w.receipts) > 0 {
		request["accept"] = w.receipts
	}
	w.receipts = nil
	// A receipt is near the end of its record, and Base64 has no brace. A search for the receipt's name through all values
	// would need more CPU time than the broker does.
	for part := range bytes.SplitSeq(w.call(http.MethodPost, "/receive", request), []byte("}")) {
		end := part[max(0, len(part)-recordEndBytes):]
		if _, after, isFound := bytes.Cut(end, []byte(`"receipt":"`)); isFound {
			w.receipts = append(w.receipts, string(after[:bytes.IndexByte(after, '"')]))
		}
	}
	return int64(len(w.receipts))
}

func (w *httpWorker) close() {
	if len(w.receipts) > 0 {
		w.call(http.MethodPost, "/acknowledge", map[string]any{"accept": w.receipts})
	}
}

// The response is valid until the next call.
func (w *httpWorker) call(method, path string, body map[string]any) []byte {
	request := must(http.NewRequest(method, w.url+path, bytes.NewReader(must(json.Marshal(body)))))
	request.Header.Set("Content-Type", "application/json")
	response := must(w.client.Do(request))
	w.response.Reset()
	must(w.response.ReadFrom(response.Body))
	check(response.Body.Close())
	if response.StatusCode >= 300 || method == http.MethodPost && !bytes.HasSuffix(w.response.Bytes(), []byte(`"refused":[]}`+"\n")) {
		log.Panicf("%s %s: %s %.500s", method, request.URL, response.Status, w.response.Bytes())
	}
	return w.response.Bytes()
}
