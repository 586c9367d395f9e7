package cli

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestADirectoryDoesNotHideTheHost(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("db1", 0o700), os.Mkdir("127.0.0.2", 0o700), os.WriteFile("more", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for last, want := range map[string]string{"db1": "db1", "127.0.0.2": "127.0.0.2", "db2": "db2", "more": "", "./db1": ""} {
		if _, host := filesAndHost([]string{"a.csv", last}); host != want {
			t.Errorf("load a.csv %s: the host is %q, want %q", last, host, want)
		}
	}
}

func TestRepeatedListsOfLoad(t *testing.T) {
	const line = "nodedb load f --key a --key b --columns a,- --columns -,b --dates a=dmy --dates b=mdy"
	c, err := parse(t, strings.Fields(line)...)
	if err != nil {
		t.Fatal(err)
	}
	o, err := loadOptions(c)
	if got := fmt.Sprint(o.Key, o.Columns, o.Dates); err != nil || got != "[a b] [a - - b] map[a:dmy b:mdy]" {
		t.Errorf("got %s and %v", got, err)
	}
}
