// Evaluates two flags through flagd's provider. docs/guides/providers.md lists its environment variables.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	flagd "github.com/open-feature/go-sdk-contrib/providers/flagd/pkg"
	"github.com/open-feature/go-sdk/openfeature"
)

func main() {
	provider, err := flagd.NewProvider()
	if err != nil {
		log.Fatal(err)
	}
	if err := openfeature.SetProviderAndWait(provider); err != nil {
		log.Print(err) // the node is down, and the provider retries
	}
	flags := openfeature.NewDefaultClient()
	user := openfeature.NewEvaluationContext("acme", map[string]any{"plan": "pro"})
	for range time.Tick(time.Second) {
		checkout := flags.Boolean(context.Background(), "shop.checkout", false, user) // false is the default
		nav := flags.Boolean(context.Background(), "shop.nav", false, user)
		fmt.Println("checkout:", checkout, "nav:", nav)
	}
}
