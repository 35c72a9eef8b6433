// Creates a flagd provider that sends ONEVALUE_TOKEN. See docs/guides/providers.md.

package main

import (
	"context"
	"os"
	"strings"
	"time"

	flagd "github.com/open-feature/go-sdk-contrib/providers/flagd/pkg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

type bearer string

func (token bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + strings.TrimSpace(string(token))}, nil
}

func (bearer) RequireTransportSecurity() bool { return usesTLS() }

func usesTLS() bool {
	return strings.EqualFold(os.Getenv("FLAGD_TLS"), "true") || os.Getenv("FLAGD_SERVER_CERT_PATH") != ""
}

func transport() (credentials.TransportCredentials, error) {
	if !usesTLS() {
		return insecure.NewCredentials(), nil
	}
	return credentials.NewClientTLSFromFile(os.Getenv("FLAGD_SERVER_CERT_PATH"), "")
}

func newProvider() (*flagd.Provider, error) {
	channel, err := transport()
	if err != nil {
		return nil, err
	}
	retries := backoff.DefaultConfig
	retries.MaxDelay = 2 * time.Second // instead of two minutes
	// These options replace the provider's own, so keep all four.
	return flagd.NewProvider(flagd.WithGrpcDialOptionsOverride([]grpc.DialOption{
		grpc.WithTransportCredentials(channel),
		grpc.WithPerRPCCredentials(bearer(os.Getenv("ONEVALUE_TOKEN"))),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retries, MinConnectTimeout: 5 * time.Second}),
	}))
}
