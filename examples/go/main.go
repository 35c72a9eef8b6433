// A web server that follows the switch .checkout, with only the standard library.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

var checkout atomic.Bool // false until the node has responded

// apply reads each key by itself, so that a key of an unexpected type cannot hide the others.
func apply(data string) {
	var state struct{ Value map[string]any }
	json.Unmarshal([]byte(data), &state)
	if on, ok := state.Value["checkout"].(bool); ok {
		checkout.Store(on)
	} else {
		log.Print(".checkout is not a boolean; keeping the last value")
	}
}

// While the node is down, the last value stays.
func follow(url string) {
	for ; ; time.Sleep(time.Second) {
		response, err := http.Get(url)
		if err != nil {
			continue
		}
		stream := bufio.NewReader(response.Body)
		for err == nil {
			var line string
			line, err = stream.ReadString('\n')
			if err == nil && strings.HasPrefix(line, "data: ") {
				apply(line[6:])
			}
		}
		response.Body.Close()
	}
}

func main() {
	go follow("http://127.0.0.1:8080/v1/watch?local=true")
	http.HandleFunc("/", func(response http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(response, "checkout:", checkout.Load())
	})
	panic(http.ListenAndServe("127.0.0.1:8003", nil))
}
