package security

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// keyFileDigest is the system key of a digest of the key file's secrets, as they were when the cluster's secret last
// followed them. It shows a rotation also if the node was down meanwhile.
const keyFileDigest = "security/key_file_digest"

const (
	// secretTimeout bounds one attempt to change the secret, and so the delay of a start without a quorum.
	secretTimeout = 5 * time.Second
	// maxSurveyPause bounds, for each member, the pause between two queries of all members' settings.
	maxSurveyPause = 5 * time.Second
)

// SecretKeeper maintains the secret in the metadata log. gossip/certs/DESIGN.md has the rules and their reasons.
type SecretKeeper struct {
	Guard *Guard
	Log   *metalog.Log
	Store storeapi.System
	// Generation returns the live setting cluster_secret_generation.
	Generation func() int
	// AllRequireTLS queries the members, and reports whether all that answer have internode_encryption: all.
	AllRequireTLS func() bool

	surveyAt    time.Time
	surveyPause time.Duration
}

// UseSecret puts the secret of a state of the metadata log to use.
func (g *Guard) UseSecret(s metalog.Secret) error {
	if g.certificate == nil {
		return nil
	}
	return g.certificate.UseClusterSecrets(s.Keys, s.Provisional)
}

// Start gets a secret for a node that encrypts gossip and has none in its key file. Without a quorum the node starts
// anyway: gossip's streams have TLS, and Run continues to try.
func (k *SecretKeeper) Start(ctx context.Context) {
	g := k.Guard
	if g.Peering == nil || len(g.certificate.FileSecrets()) > 0 || isSettled(k.Log.State().Secret) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, secretTimeout)
	defer cancel()
	if err := k.step(ctx); err != nil {
		g.Logger.Warn("cannot create the cluster secret yet; until then, new tokens and access keys work only on this node",
			"why", err)
	}
}

// Run watches the certificate files, and changes the secret when they or the settings call for it.
func (k *SecretKeeper) Run(ctx context.Context) {
	g := k.Guard
	if g.certificate == nil && len(k.Log.State().Secret.Keys) == 0 {
		return
	}
	dropped, told := false, false
	background.Loop(ctx, background.Job{Name: "certificates", AtStart: true, Pause: time.Second, Control: true,
		Step: func(ctx context.Context, _ *background.Run) (err error) {
			var copyErr error
			if g.certificate != nil { // this also looks at the files if there are no handshakes
				copyErr = g.certificate.CopyWhileRefusing(inUseFolder(g.Config))
			}
			attempt, cancel := context.WithTimeout(ctx, secretTimeout)
			defer cancel()
			if g.Peering != nil {
				err = k.step(attempt)
			} else if !dropped { // only once, or this node and one with TLS would undo each other's entries for ever
				err = k.drop(attempt)
				dropped = err == nil
			}
			if err != nil && !told && ctx.Err() == nil {
				g.Logger.Warn("cannot change the cluster secret yet; retrying", "why", err)
			}
			told = err != nil
			return errors.Join(err, copyErr)
		}})
}

func isSettled(s metalog.Secret) bool { return len(s.Keys) > 0 && !s.Provisional }

// drop removes the secret, which this node would send and receive without TLS.
func (k *SecretKeeper) drop(ctx context.Context) error {
	s := k.Log.State().Secret
	if len(s.Keys) == 0 {
		return nil
	}
	_, _, err := k.Log.Propose(ctx, &metalog.Entry{
		Kind: metalog.EntrySecret, Secret: metalog.Secret{Epoch: s.Epoch, Generation: s.Generation},
	})
	if err == nil {
		k.Guard.Logger.Warn("removed the cluster secret, because this node has internode_encryption: none; " +
			"tokens and access keys have ended, unless they came from the nodes' key files")
	}
	return err
}

// step makes the change that is due, if any.
func (k *SecretKeeper) step(ctx context.Context) error {
	st := k.Log.State()
	view := secretView{
		stored: st.Secret, file: k.Guard.certificate.FileSecrets(), generation: uint64(k.Generation()),
		required: k.Guard.Peering.Required, allRequire: k.survey,
	}
	digest := sha256.Sum256(bytes.Join(view.file, nil))
	last, err := k.Store.GetSystem(keyFileDigest)
	if err != nil {
		return err
	}
	view.rotated = last != nil && !bytes.Equal(last, digest[:])
	next, due := view.next()
	if due {
		_, _, err := k.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntrySecret, Secret: next})
		if errors.Is(err, metalog.ErrInvalid) {
			return nil // Another node was first, and the next step looks at its secret.
		}
		if err != nil {
			return err
		}
		k.Guard.Logger.Info("stored the cluster secret", "generation", next.Generation, "provisional", next.Provisional)
	} else if view.generation > st.Secret.Generation {
		return errors.New("cluster_secret_generation takes effect when all nodes have internode_encryption: all")
	}
	if len(view.file) == 0 || bytes.Equal(last, digest[:]) {
		return nil
	}
	return k.Store.PutSystem(storeapi.Pair{Key: keyFileDigest, Value: digest[:]})
}

// survey is AllRequireTLS, with growing pauses after it was false. The last node to get the setting asks at once.
func (k *SecretKeeper) survey() bool {
	if time.Now().Before(k.surveyAt) {
		return false
	}
	if k.AllRequireTLS() {
		return true
	}
	k.surveyPause = min(max(2*k.surveyPause, time.Second), maxSurveyPause*time.Duration(len(k.Log.State().Members)))
	k.surveyAt = time.Now().Add(k.surveyPause)
	return false
}

// secretView is all that decides the next secret.
type secretView struct {
	stored     metalog.Secret
	file       [][]byte // the secrets in this node's key file
	rotated    bool     // the key file had other secrets before
	generation uint64   // this node's setting
	required   bool     // this node has internode_encryption: all
	allRequire func() bool
}

// next returns the secret that this node should propose, if one is due.
func (v secretView) next() (next metalog.Secret, due bool) {
	next = metalog.Secret{Epoch: v.stored.Epoch, Generation: v.stored.Generation}
	settled := isSettled(v.stored)
	switch {
	case v.required && (!settled || v.generation > next.Generation) && v.allRequire():
		next.Generation = max(next.Generation, v.generation)
		if next.Keys = v.file; len(v.file) == 0 || next.Generation > 0 {
			next.Keys = [][]byte{certs.NewSecret()}
		}
	case settled && v.rotated && len(v.file) > 0 && !slices.EqualFunc(v.file, v.stored.Keys, bytes.Equal):
		next.Keys = v.file
	case v.required && len(v.stored.Keys)+len(v.file) == 0:
		next.Keys, next.Provisional = [][]byte{certs.NewSecret()}, true
	}
	return next, next.Keys != nil
}
