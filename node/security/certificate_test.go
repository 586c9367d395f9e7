package security

import (
	"testing"

	"github.com/nodedb/nodedb/node/config"
)

func TestCertificateFilesAreThoseThatTheNodeMakes(t *testing.T) {
	for _, listen := range []string{"127.0.0.1", "localhost"} {
		flags := map[string]string{"secure": "true", "listen": listen, "data": t.TempDir()}
		c, err := config.Load("", nil, flags)
		if err == nil {
			err = useOwnCertificate(c)
		}
		if err != nil {
			t.Fatal(err)
		}
		given := *c
		given.TLSCert, given.TLSKey = "", ""
		if cert, key := CertificateFiles(t.Context(), &given); cert != c.TLSCert || key != c.TLSKey {
			t.Errorf("listen: %s: %s, but the node has %s", listen, cert, c.TLSCert)
		}
	}
}
