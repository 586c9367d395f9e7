package credentials

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFind(t *testing.T) {
	home := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Join(home, ".cassandra"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(home, ".cassandra", name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ask := func(string) (string, error) { return "typed", nil }
	check := func(what string, o Options, want Account) {
		t.Helper()
		o.Home = home
		if got, err := Find(o); err != nil || got != want {
			t.Errorf("%s: %+v, %v, want %+v", what, got, err, want)
		}
	}
	check("nothing", Options{Ask: ask}, Account{})
	check("a name", Options{User: "ann", Ask: ask}, Account{User: "ann", Password: "typed"})
	check("no terminal", Options{User: "ann"}, Account{User: "ann"})
	check("an empty password", Options{User: "ann", PasswordGiven: true, Ask: ask}, Account{User: "ann"})
	write("cqlshrc", "; mine\n[authentication]\nusername = bob\npassword: b = c\n\n[connection]\nhostname = 10.0.0.1\n")
	check("a file", Options{Ask: ask}, Account{User: "bob", Password: "b = c", Host: "10.0.0.1"})
	check("another name", Options{User: "ann", Ask: ask}, Account{User: "ann", Password: "typed", Host: "10.0.0.1"})
	write("credentials", "[PlainTextAuthProvider]\nusername = eve\npassword = e\n")
	check("credentials", Options{Ask: ask}, Account{User: "eve", Password: "e", Host: "10.0.0.1"})
	write("cqlshrc", "[connection]\nssl = true\n[ssl]\ncertfile = ~/ca.pem\n")
	check("TLS", Options{}, Account{User: "eve", Password: "e", TLS: true, CA: filepath.Join(home, "ca.pem")})
	write("cqlshrc", "[connection]\nssl = True\n")
	check("TLS in capitals", Options{}, Account{User: "eve", Password: "e", TLS: true})
}
