package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/goccy/go-yaml"

	"github.com/nodedb/nodedb/node/config"
)

func packaged(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../packaging/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func longestDrain() time.Duration {
	return time.Duration(config.Default().DrainWait + config.Default().DrainTimeout)
}

func TestTheManifestFitsTheSettings(t *testing.T) {
	documents := strings.Split(packaged(t, "statefulset.yaml"), "\n---\n")
	seconds := func(probe, field string, unset int) time.Duration {
		path, err := yaml.PathString("$.spec.template.spec.containers[0]." + probe + "." + field)
		if err != nil {
			t.Fatal(err)
		}
		value := unset
		if err := path.Read(strings.NewReader(documents[len(documents)-1]), &value); err != nil && !yaml.IsNotFoundNodeError(err) {
			t.Fatal(err)
		}
		return time.Duration(value) * time.Second
	}
	failsAfter := func(probe string) time.Duration { // with Kubernetes' defaults
		return seconds(probe, "periodSeconds", 10) * (seconds(probe, "failureThreshold", 3) / time.Second)
	}
	const toReachProxies = 3 * time.Second
	if after, wait := failsAfter("readinessProbe"), time.Duration(config.Default().DrainWait); after+toReachProxies > wait {
		t.Errorf("readiness fails after %s, too late for a drain_wait of %s", after, wait)
	}
	for _, probe := range []string{"startupProbe", "livenessProbe", "readinessProbe"} {
		if timeout := seconds(probe, "timeoutSeconds", 1); timeout <= healthTimeout {
			t.Errorf("%s: the timeout of %s ends before nodedb health does", probe, timeout)
		}
	}
	for _, probe := range []string{"startupProbe", "livenessProbe"} {
		grace := seconds(probe, "terminationGracePeriodSeconds", 86400) // the pod's
		if grace < frozenAfter+longestDrain() || grace > longestDrain()+closePatience {
			t.Errorf("%s: a node that fails it gets %s to stop", probe, grace)
		}
	}
}

func TestTheUnitAndComposeFitTheSettings(t *testing.T) {
	unit := packaged(t, "nodedb.service")
	for _, line := range []string{
		"Restart=on-failure", fmt.Sprint("RestartPreventExitStatus=", exitUsage), "RestartForceExitStatus=SIGHUP", "StartLimitIntervalSec=0",
	} {
		if !strings.Contains(unit, "\n"+line+"\n") {
			t.Errorf("the unit lacks %s", line)
		}
	}
	wantAbove := func(text, key string, least time.Duration) {
		limit, err := time.ParseDuration(regexp.MustCompile(key + `(\d+)`).FindStringSubmatch(text)[1] + "s")
		if err != nil || limit <= least {
			t.Errorf("%s%s is not above %s: %v", key, limit, least, err)
		}
	}
	wantAbove(unit, "TimeoutStopSec=", longestDrain()+closePatience)
	wantAbove(packaged(t, "compose.yaml"), "stop_grace_period: ", 2*longestDrain())
}

func TestOnlyANodeThatNeverAnswersIsFrozen(t *testing.T) {
	for name, c := range map[string]struct {
		silent time.Duration
		then   error
		frozen bool
	}{
		"answers": {0, nil, false}, "has a closed port": {0, syscall.ECONNREFUSED, false},
		"pauses": {frozenAfter / 2, nil, false}, "is frozen": {time.Hour, nil, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			frozen := isFrozen(func() error {
				if time.Since(begun) >= c.silent {
					return c.then
				}
				time.Sleep(healthTimeout)
				return fmt.Errorf("no node answers: %w", context.DeadlineExceeded)
			})
			if frozen != c.frozen || time.Since(begun) > frozenAfter+healthTimeout {
				t.Errorf("a node that %s: frozen is %t after %s", name, frozen, time.Since(begun))
			}
		})
	}
}

func TestPatienceBeginsWithTheSignal(t *testing.T) {
	for takes, finishes := range map[time.Duration]bool{time.Minute: true, time.Hour + time.Second: true, 2 * time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			result := errors.New("the result")
			err := within(ctx, startPatience, func() error {
				time.Sleep(takes)
				return result
			})
			if err == nil || errors.Is(err, result) != finishes {
				t.Errorf("work of %s: %v", takes, err)
			}
			time.Sleep(takes)
		})
	}
}
