package node

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// startWith starts a node on a real directory with settings written as NAME=VALUE.
func startWith(t *testing.T, address, data string, settings ...string) (*instance, error) {
	t.Helper()
	flags := map[string]string{"data": data}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		flags[name] = value
	}
	c, err := config.Load("", nil, flags)
	if err != nil {
		t.Fatal(err)
	}
	placeAt(c, address)
	return startInstance(t.Context(), Options{Config: c, Logger: slog.New(slog.DiscardHandler), Progress: func(string) {}, Fatal: func(error) {}})
}

func TestASecureNodeRefusesToStartOpen(t *testing.T) {
	data := t.TempDir()
	for _, step := range []struct {
		settings     string
		refused      bool
		olderRelease bool // leaves no record
	}{
		{settings: "secure=true", olderRelease: true},
		{refused: true},
		{settings: "secure=true"},
		{refused: true},
		{settings: "authenticator=PasswordAuthenticator", refused: true},
		{settings: "secure=true authorizer=AllowAllAuthorizer", refused: true},
		{settings: "secure=true client_encryption=optional"},
		{settings: "allow_insecure=true"},
		{},
	} {
		n, err := startWith(t, "127.68.42.1", data, strings.Fields(step.settings)...)
		if step.refused != errors.Is(err, security.ErrInsecure) || !step.refused && err != nil {
			t.Fatalf("with %q: %v", step.settings, err)
		}
		if step.olderRelease {
			err = n.engine.PutSystem(storeapi.Pair{Key: "node/protections"})
		}
		if !step.refused {
			if err := errors.Join(err, n.Close(context.Background())); err != nil {
				t.Fatal(err)
			}
		}
	}
	if _, err := os.Stat(filepath.Join(data, "tls", "ca.pem")); err != nil {
		t.Error(err)
	}
}

func TestAnOpenNodeCannotJoinAClusterWithLogins(t *testing.T) {
	testscale.Require(t, testscale.CI)
	first, err := startWith(t, "127.68.42.2", t.TempDir(), "authenticator=PasswordAuthenticator", "storage_port=0") // the log has no ports
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = first.Close(context.Background()) }()
	data := t.TempDir()
	for range 2 { // the refusal must not leave a record that lets the next start pass
		if _, err := startWith(t, "127.68.42.3", data, "join="+first.Endpoints().Peer); !errors.Is(err, security.ErrInsecure) {
			t.Fatal(err)
		}
	}
	second, err := startWith(t, "127.68.42.3", data, "join="+first.Endpoints().Peer, "authenticator=PasswordAuthenticator")
	if err != nil {
		t.Fatal(err)
	}
	_ = second.Close(context.Background())
}

func TestAnExposedNodeRefusesBeforeItWritesAnything(t *testing.T) {
	c := config.Default()
	c.Listen, c.Data = "192.0.2.1", t.TempDir()
	_, err := Start(t.Context(), Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
	if !errors.Is(err, config.ErrConfig) || !strings.Contains(err.Error(), "--ca-key") || !strings.Contains(err.Error(), "--allow-insecure") {
		t.Error(err)
	}
	if written, err := os.ReadDir(c.Data); err != nil || len(written) > 0 {
		t.Errorf("the data directory has %v: %v", written, err)
	}
}
