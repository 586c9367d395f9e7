package credentials

import (
	"crypto/tls"
	"net/http"
)

// Me is who a command's person is to the nodes.
type Me struct {
	Account
	TLS *tls.Config // nil: without
}

// Do sends a request to a node's HTTP port.
func (me *Me) Do(r *http.Request) (*http.Response, error) {
	if me.User != "" {
		r.SetBasicAuth(me.User, me.Password)
	}
	if me.TLS == nil {
		return http.DefaultClient.Do(r)
	}
	r.URL.Scheme = "https"
	return (&http.Client{Transport: &http.Transport{TLSClientConfig: me.TLS}}).Do(r)
}
