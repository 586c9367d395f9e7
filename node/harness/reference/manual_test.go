package reference

import (
	"os"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/config"
)

// Operators configure their firewalls from this page.
func TestNetworkingPageListsEveryPort(t *testing.T) {
	text, err := os.ReadFile("../../../docs/operating/networking.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, topic := range config.Topics() {
		for _, k := range topic.Keys {
			if strings.Contains(k.Name+"_", "_port_") && !strings.Contains(string(text), "\n| "+code(k.Name)+" |") {
				t.Errorf("the table of ports in networking.md lacks %s", k.Name)
			}
		}
	}
}
