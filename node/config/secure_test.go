package config

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSecureIsASettingLikeAnyOther(t *testing.T) {
	const secure, open = "PasswordAuthenticator required all", "AllowAllAuthenticator none none"
	for name, c := range map[string]struct {
		file, variable string
		flags          map[string]string
		want           string
	}{
		"file":                      {file: "secure: true", want: secure},
		"variable":                  {variable: "NODEDB_SECURE=true", want: secure},
		"flag":                      {flags: map[string]string{"secure": "true"}, want: secure},
		"turned off again":          {file: "secure: true", variable: "NODEDB_SECURE=false", want: open},
		"flag over an older file":   {file: "client_encryption: optional", flags: map[string]string{"secure": "true"}, want: secure},
		"exception in one source":   {file: "client_encryption: optional\nsecure: true", want: "PasswordAuthenticator optional all"},
		"exception in a later one":  {file: "secure: true", variable: "NODEDB_INTERNODE_ENCRYPTION=optional", want: "PasswordAuthenticator required optional"},
		"a CA key":                  {flags: map[string]string{"ca_key": "k"}, want: secure},
		"a CA key keeps exceptions": {file: "client_encryption: optional", variable: "NODEDB_CA_KEY=k", want: "PasswordAuthenticator optional all"},
		"either word for always":    {file: "secure: true\nclient_encryption: all\ninternode_encryption: required", want: secure},
	} {
		file := filepath.Join(t.TempDir(), "nodedb.yaml")
		if err := os.WriteFile(file, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := Load(file, []string{c.variable}, c.flags)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if text := got.Authenticator + " " + got.ClientEncryption + " " + got.InternodeEncryption; text != c.want {
			t.Errorf("%s: %s, want %s", name, text, c.want)
		}
	}
}

func TestAMistypedSecurityVariableIsAnError(t *testing.T) {
	for _, name := range strings.Fields("SECUER SECURITY secure SECURE_MODE AUTH AUTHENTICATION AUTHORIZATION TLS SSL SSL_CERT TLS_CERT_FILE " +
		"CLIENT_ENCRYPT ENCRYPTION_KEY INTERNODE_ENCRIPTION") {
		if _, err := Load("", []string{"NODEDB_" + name + "=true"}, nil); err == nil || !strings.Contains(err.Error(), "did you mean") {
			t.Errorf("NODEDB_%s: %v", name, err)
		}
	}
	for _, name := range strings.Fields("SERVICE_HOST PORT PORT_9042_TCP CLIENT_SERVICE_HOST SECURE_PORT VERSION LISTNE USERNAME HOME") {
		if _, err := Load("", []string{"NODEDB_" + name + "=x"}, nil); err != nil {
			t.Errorf("NODEDB_%s: %v", name, err)
		}
	}
}

func TestUnknownVariablesCannotTurnOffBackupsOrTheCheckOfHosts(t *testing.T) {
	for variable, refused := range map[string]bool{
		"NODEDB_HTTP_NAMES": true, "NODEDB_HTTP_ALLOWED_HOST": true, "NODEDB_BACKUP_PLACE": true,
		"NODEDB_BACKUP_KEY_FILE": false, "NODEDB_BACKUP_SERVICE_HOST": false, "NODEDB_HTTP_PORT_8181_TCP": false,
	} {
		if _, err := Load("", []string{variable + "=a"}, nil); (err != nil) != refused {
			t.Errorf("%s: got %v", variable, err)
		}
	}
}

func TestOffLoopbackANodeIsSecureOrOptsOut(t *testing.T) {
	for variables, refused := range map[string]bool{
		"": true, "AUTHENTICATOR=PasswordAuthenticator": true, "CA_KEY=k AUTHENTICATOR=AllowAllAuthenticator AUTHORIZER=AllowAllAuthorizer": true,
		"CA_KEY=k CLIENT_ENCRYPTION=optional": true, "SECURE=true INTERNODE_ENCRYPTION=optional": true,
		"CA_KEY=k": false, "SECURE=true": false, "ALLOW_INSECURE=true": false,
	} {
		var environ []string
		for variable := range strings.FieldsSeq(variables) {
			environ = append(environ, "NODEDB_"+variable)
		}
		c, err := Load("", environ, nil)
		if err != nil {
			t.Fatal(err)
		}
		for address, exposed := range map[string]bool{"10.0.0.1": true, "0.0.0.0": true, "::": true, "127.0.0.2": false, "::1": false} {
			err := c.CheckExposure(netip.MustParseAddr(address))
			if errors.Is(err, ErrConfig) != (refused && exposed) {
				t.Errorf("%q on %s: %v", variables, address, err)
			}
		}
	}
}
