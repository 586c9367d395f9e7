package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// serviceAccountDir is where Kubernetes mounts a pod's token, namespace and CA certificate.
const serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// frozenAfter is how long the node of a stopping pod may leave all probes unanswered.
const frozenAfter = 30 * time.Second

// decommissionPod is the pod's preStop hook. Kubernetes sends no liveness probes to a pod that is being deleted, and would
// wait for a frozen node during the whole grace period. So the hook ends such a node.
func decommissionPod(c *cli.Context) error {
	if len(hostArguments(c)) > 0 || c.Bool("cancel") {
		return usageWithHelp(c, "--if-scaled-down cannot be combined with a HOST or --cancel")
	}
	p, err := thisPod()
	if err != nil {
		return err
	}
	err = p.decommission(c)
	settings := localSettings()
	if !isFrozen(func() error { return probe(c.Context, settings, "", "/livez") }) {
		return err
	}
	if quitErr := quitFirstProcess(); quitErr != nil {
		return errors.Join(err, fmt.Errorf("the node is frozen, and cannot be ended: %w", quitErr))
	}
	return errors.Join(err, fmt.Errorf("the node was ended, because it has not responded for %s", frozenAfter))
}

// isFrozen reports whether all probes time out. A closed port belongs to a node that starts or stops.
func isFrozen(probe func() error) bool {
	for begun := time.Now(); time.Since(begun) < frozenAfter; {
		if !errors.Is(probe(), context.DeadlineExceeded) {
			return false
		}
	}
	return true
}

// decommission decommissions the local node if its pod is scaled away, and returns once the node has left. It queries
// only that node, because a certificate can't name the other pods' addresses.
func (p pod) decommission(c *cli.Context) error {
	if leaves, err := p.isScaledDown(c.Context); err != nil || !leaves {
		return err
	}
	var s api.Status
	if err := callNode(c, http.MethodGet, "", "/v1/ring", &s); err != nil {
		return err
	}
	self := s.Self
	if err := callNode(c, http.MethodPost, "", "/v1/ring/"+self+"/decommission", &s); err != nil {
		return err
	}
	return api.FollowMove(c.Context, &s, self, stderr, false, func(_ string, s *api.Status) error {
		return callNode(c, http.MethodGet, "", "/v1/ring", s)
	})
}

// pod is a pod of a StatefulSet, with its way to the Kubernetes API.
type pod struct {
	name, account string
	api           string // HOST:PORT
}

func thisPod() (pod, error) {
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	if host == "" {
		return pod{}, errors.New("--if-scaled-down works only inside a pod: KUBERNETES_SERVICE_HOST is not set")
	}
	name, err := os.Hostname()
	return pod{name: name, account: serviceAccountDir, api: net.JoinHostPort(host, os.Getenv("KUBERNETES_SERVICE_PORT"))}, err
}

// isScaledDown reports whether the pod's StatefulSet has shrunk so that it no longer includes the pod. A set that was
// deleted or scaled to 0 has not: that stops the cluster, and all data has to stay.
func (p pod) isScaledDown(ctx context.Context) (bool, error) {
	dash := strings.LastIndex(p.name, "-")
	ordinal, err := strconv.Atoi(p.name[dash+1:])
	if dash < 1 || err != nil {
		return false, fmt.Errorf("%s is not the name of a StatefulSet's pod", p.name)
	}
	spec, err := p.statefulSet(ctx, p.name[:dash])
	if err != nil {
		return false, fmt.Errorf("reading the StatefulSet %s: %w", p.name[:dash], err)
	}
	return spec.Replicas > 0 && ordinal >= spec.Ordinals.Start+spec.Replicas, nil
}

type statefulSetSpec struct {
	Replicas int
	Ordinals struct{ Start int }
}

// statefulSet returns the zero value for a set that doesn't exist.
func (p pod) statefulSet(ctx context.Context, name string) (spec statefulSetSpec, err error) {
	files := map[string][]byte{"token": nil, "namespace": nil, "ca.crt": nil}
	for file := range files {
		if files[file], err = os.ReadFile(filepath.Join(p.account, file)); err != nil {
			return spec, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	url := fmt.Sprintf("https://%s/apis/apps/v1/namespaces/%s/statefulsets/%s", p.api, files["namespace"], name)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return spec, err
	}
	request.Header.Set("Authorization", "Bearer "+string(files["token"]))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(files["ca.crt"])
	answer, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return spec, err
	}
	defer func() { _ = answer.Body.Close() }()
	switch answer.StatusCode {
	case http.StatusOK:
		var set struct{ Spec statefulSetSpec }
		err = json.NewDecoder(answer.Body).Decode(&set)
		return set.Spec, err
	case http.StatusNotFound:
		return spec, nil
	}
	return spec, fmt.Errorf("%s; the pod's service account needs the permission to get it", answer.Status)
}
