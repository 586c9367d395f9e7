package certs

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, now := authority(t), time.Now()
		k := open(t, dir, "127.0.0.1")
		for _, when := range []string{"while they are valid", "after they have expired"} {
			own, ca := k.Expiry()
			if !own.Equal(now.AddDate(certYears, 0, 0)) || !ca.Equal(now.AddDate(authorityYears, 0, 0)) {
				t.Errorf("%s, the certificate expires at %v and the CA at %v", when, own, ca)
			}
			time.Sleep(time.Until(now.AddDate(authorityYears+1, 0, 0)))
		}
		if own, ca := open(t, dir, "").Expiry(); !own.IsZero() || !ca.IsZero() {
			t.Errorf("without a certificate, the times are %v and %v", own, ca)
		}
	})
}
