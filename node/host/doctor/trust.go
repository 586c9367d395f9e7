package doctor

import (
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/gossip/certs"
)

// trust finds the members whose certificates another member would refuse. Open connections stay, so nothing else shows
// that until one of the two restarts. Members with the same CAs and names judge only once.
func (d *Diagnosis) trust(c *Cluster) {
	type judge struct {
		address string
		verify  func(certs.Trust) error
	}
	var judges []judge
	var withTLS []Member
	seen := map[[2]string]bool{}
	for _, m := range c.Members {
		if m.Vitals == nil || len(m.Vitals.Trust.Chain) == 0 {
			continue
		}
		withTLS = append(withTLS, m)
		t := m.Vitals.Trust
		if key := [2]string{string(t.Authorities), strings.Join(t.NodeNames, ",")}; !seen[key] {
			seen[key] = true
			judges = append(judges, judge{m.Address, t.Verifier()})
		}
	}
	const fix = "Give all nodes the same ca_key; or add the missing CA to tls_ca, or name to tls_node_names, on all nodes. " +
		"Restart no node until then."
	d.check("certificate-untrusted", false, Fault, "", "", "")
	if len(withTLS) < 2 {
		return
	}
	for _, m := range withTLS {
		for _, j := range judges {
			if err := j.verify(m.Vitals.Trust); err != nil {
				d.check("certificate-untrusted", true, Fault, m.Address,
					fmt.Sprintf("has a certificate that %s refuses, so new connections between them fail: %v", j.address, err), fix)
				break
			}
		}
	}
}
