// An OpenFeature hook that reports to OneValue which flags a program evaluates.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	of "github.com/open-feature/go-sdk/openfeature"
)

var (
	flagName      = regexp.MustCompile(`^[A-Za-z_][\w-]*(\.[A-Za-z_][\w-]*)*$`)
	attributeName = regexp.MustCompile(`^[A-Za-z_$][\w$.-]{0,63}$`)
	typeNames     = map[of.Type]string{
		of.Boolean: "boolean", of.String: "string", of.Int: "integer", of.Float: "number", of.Object: "object",
	}
)

// A fact is one entry of a report. It has arrays instead of slices, so that it can be a key.
type fact struct {
	Names      [1]string `json:"names"`
	Type       string    `json:"type"`
	Default    any       `json:"default"`
	Attributes any       `json:"attributes"`
}

type boundedSet struct {
	keys sync.Map
	size atomic.Int64
}

func (s *boundedSet) has(key any) bool {
	_, found := s.keys.Load(key)
	return found
}

// add returns whether the key fits.
func (s *boundedSet) add(key any, size, limit int64) bool {
	if s.size.Add(size) > limit {
		s.size.Add(-size)
		return false
	}
	if _, found := s.keys.LoadOrStore(key, true); found {
		s.size.Add(-size)
	}
	return true
}

type UsageHook struct {
	of.UnimplementedHook
	urls                       []string
	facts, missing, attributes boundedSet
	partial, failing           atomic.Bool
}

func NewUsageHook(nodeURLs string) *UsageHook {
	h := &UsageHook{urls: strings.Split(nodeURLs, ",")}
	go func() {
		sentSize, sentAt := int64(0), time.Time{}
		for now := range time.Tick(4 * time.Second) {
			if size := h.facts.size.Load(); size != sentSize || now.Sub(sentAt) > 4*time.Minute {
				sentSize, sentAt = size, now
				h.Send()
			}
		}
	}()
	return h
}

func (h *UsageHook) Finally(_ context.Context, check of.HookContext, result of.InterfaceEvaluationDetails, _ of.HookHints) {
	if !h.maySend(check, result) {
		return
	}
	entry := fact{Names: [1]string{check.FlagKey()}, Type: typeNames[check.FlagType()]}
	if check.FlagType() == of.Boolean {
		entry.Default = check.DefaultValue()
	}
	h.record(entry)
	if check.EvaluationContext().TargetingKey() != "" {
		entry.Attributes = [1]string{"targetingKey"}
		h.record(entry)
	}
	for name := range check.EvaluationContext().Attributes() {
		if !h.attributes.has(name) && !(attributeName.MatchString(name) && h.attributes.add(name, 1, 31)) {
			name = "*"
		}
		entry.Attributes = [1]string{name}
		h.record(entry)
	}
}

// A name that does not exist may have been built from a user, as in "limits." + email.
func (h *UsageHook) maySend(check of.HookContext, result of.InterfaceEvaluationDetails) bool {
	name := check.FlagKey()
	switch result.ErrorCode {
	case "": // also after another hook has failed, and before a provider is set
		return result.Reason != "" && check.ProviderMetadata() != (of.NoopProvider{}).Metadata()
	case of.TypeMismatchCode:
		return true
	case of.FlagNotFoundCode:
		isVariant := check.FlagType() == of.String && strings.HasSuffix(name, ".variant")
		if check.FlagType() != of.Boolean && !isVariant {
			return false
		}
		return h.missing.has(name) || len(name) <= 100 && flagName.MatchString(name) && h.missing.add(name, 1, 10)
	}
	return false
}

func (h *UsageHook) record(entry fact) {
	if h.facts.has(entry) {
		return
	}
	text, _ := json.Marshal(entry)
	if len(entry.Names[0]) > 256 || !h.facts.add(entry, int64(len(text)+1), 1_000_000) {
		h.partial.Store(true)
	}
}

// Send takes at most a second per node. Each report has all facts, so the next one replaces one that failed.
func (h *UsageHook) Send() {
	var checks []any
	for entry := range h.facts.keys.Range {
		checks = append(checks, entry)
	}
	body, _ := json.Marshal(map[string]any{
		"program": os.Getenv("FLAGD_PROVIDER_ID"),
		"select":  os.Getenv("FLAGD_SOURCE_SELECTOR"),
		"partial": h.partial.Load(),
		"checks":  checks,
	})
	var err error
	for _, url := range h.urls {
		if err = post(strings.Trim(url, " /")+"/v1/usage", body); err == nil {
			break
		}
	}
	if wasFailing := h.failing.Swap(err != nil); err != nil && !wasFailing {
		log.Print("cannot report flag checks: ", err)
	}
}

func post(url string, body []byte) error {
	transport := &http.Transport{DisableKeepAlives: true}
	if path := os.Getenv("ONEVALUE_CA_FILE"); path != "" {
		pem, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem)
	}
	request, err := http.NewRequest("POST", url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if token := os.Getenv("ONEVALUE_TOKEN"); token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := (&http.Client{Transport: transport, Timeout: time.Second}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}
