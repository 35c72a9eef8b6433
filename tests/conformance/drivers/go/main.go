// The conformance driver for flagd's Go provider. ../../programs.py describes the protocol.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	flagd "github.com/open-feature/go-sdk-contrib/providers/flagd/pkg"
	"github.com/open-feature/go-sdk/openfeature"
)

const sampleInterval = 50 * time.Millisecond

type question struct {
	Flag       string
	User       string
	Attributes map[string]any
	Kind       string
	Type       string
}

// detailsOf returns a value, and the name of its variant.
func detailsOf(client *openfeature.Client, asked question) []any {
	user := openfeature.NewEvaluationContext(asked.User, asked.Attributes)
	switch asked.Type {
	case "string":
		details, _ := client.StringValueDetails(context.Background(), asked.Flag, "-", user)
		return []any{details.Value, details.Variant}
	case "integer":
		details, _ := client.IntValueDetails(context.Background(), asked.Flag, -1, user)
		return []any{details.Value, details.Variant}
	case "float":
		details, _ := client.FloatValueDetails(context.Background(), asked.Flag, -1, user)
		return []any{details.Value, details.Variant}
	}
	details, _ := client.ObjectValueDetails(context.Background(), asked.Flag, map[string]any{"is_default": true}, user)
	return []any{details.Value, details.Variant}
}

func respond(client *openfeature.Client, questions []question) {
	if len(questions) == 0 || questions[0].Kind != "details" {
		fmt.Println("results", evaluate(client, questions))
		return
	}
	var pairs [][]any
	for _, asked := range questions {
		pairs = append(pairs, detailsOf(client, asked))
	}
	text, err := json.Marshal(pairs)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("details", string(text))
}

func evaluate(client *openfeature.Client, questions []question) string {
	var results strings.Builder
	for _, asked := range questions {
		user := openfeature.NewEvaluationContext(asked.User, asked.Attributes)
		if asked.Kind == "string" {
			text, _ := client.StringValue(context.Background(), asked.Flag, "-", user)
			results.WriteByte(text[0])
			continue
		}
		if asked.Kind == "integer" {
			number, _ := client.IntValue(context.Background(), asked.Flag, -1, user)
			results.WriteByte(fmt.Sprint(number)[0])
			continue
		}
		value, err := client.BooleanValue(context.Background(), asked.Flag, false, user)
		switch {
		case err != nil:
			results.WriteByte('-')
		case value:
			results.WriteByte('1')
		default:
			results.WriteByte('0')
		}
	}
	return results.String()
}

func follow(client *openfeature.Client, flags []string) {
	var questions []question
	for _, flag := range flags {
		questions = append(questions, question{Flag: flag})
	}
	last := ""
	for range time.Tick(sampleInterval) {
		if results := evaluate(client, questions); results != last {
			fmt.Println("reads", results)
			last = results
		}
	}
}

func configuredProvider() (*flagd.Provider, error) {
	if os.Getenv("ONEVALUE_TOKEN") != "" {
		return newProvider() // from examples/flagd/go/provider.go
	}
	return flagd.NewProvider()
}

func main() {
	provider, err := configuredProvider()
	if err != nil {
		log.Fatal(err)
	}
	if err := openfeature.SetProviderAndWait(provider); err != nil {
		log.Print(err) // the provider retries
	}
	client := openfeature.NewDefaultClient()
	go follow(client, os.Args[1:])

	input := json.NewDecoder(bufio.NewReader(os.Stdin))
	for {
		var questions []question
		if input.Decode(&questions) != nil {
			return
		}
		respond(client, questions)
	}
}
