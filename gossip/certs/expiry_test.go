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
			own, ca := k.InUse()
			if !own.NotAfter.Equal(now.AddDate(certYears, 0, 0)) || !ca.NotAfter.Equal(now.AddDate(authorityYears, 0, 0)) {
				t.Errorf("%s, the certificate expires at %v and the CA at %v", when, own.NotAfter, ca.NotAfter)
			}
			time.Sleep(time.Until(now.AddDate(authorityYears+1, 0, 0)))
		}
		if own, ca := open(t, dir, "").InUse(); own != nil || ca != nil {
			t.Errorf("without a certificate, InUse returns %v and %v", own, ca)
		}
	})
}

func TestExpiresSoonIsRelativeToTheLife(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		life, left time.Duration
		want       bool
	}{
		{10 * time.Minute, 3 * time.Minute, false}, {10 * time.Minute, 50 * time.Second, true}, {time.Hour, -time.Hour, true},
		{90 * day, 29 * day, false}, {90 * day, 8 * day, true}, {730 * day, 31 * day, false}, {730 * day, 29 * day, true},
	} {
		if end := time.Now().Add(c.left); ExpiresSoon(end.Add(-c.life), end) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
