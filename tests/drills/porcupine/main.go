// Read a history as JSON from standard input, and print Porcupine's verdict: Ok, Illegal, or Unknown after a timeout.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeLimit = time.Minute

// The fields are those of Operation in ../history.py.
type operation struct {
	IsWrite  bool    `json:"is_write"`
	Value    string  `json:"value"`
	CallNs   int64   `json:"call_ns"`
	ReturnNs *int64  `json:"return_ns"`
	Expected *string `json:"expected"`
}

// A register with compare-and-set. It knows nothing of the generations and tags that nodes report.
var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		op := input.(operation)
		if !op.IsWrite {
			return op.Value == state, state
		}
		if op.Expected == nil || *op.Expected == state {
			return true, op.Value
		}
		// The condition fails, so the write must not have been acknowledged.
		return op.ReturnNs == nil, state
	},
}

func main() {
	var operations []operation
	decoder := json.NewDecoder(os.Stdin)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&operations); err != nil {
		log.Fatalf("cannot read the history: %v", err)
	}
	var history []porcupine.Operation
	for _, op := range operations {
		returnNs := int64(math.MaxInt64) // a write with an unknown outcome may take effect at any later time
		if op.ReturnNs != nil {
			returnNs = *op.ReturnNs
		}
		history = append(history, porcupine.Operation{Input: op, Call: op.CallNs, Return: returnNs})
	}
	fmt.Println(porcupine.CheckOperationsTimeout(register, history, timeLimit))
}
