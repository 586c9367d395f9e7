package testscale

import "testing"

func TestCount(t *testing.T) {
	for scale, want := range map[string]int{"": 1, "0": 1, "1": 10, "2": 10, "21": 53, "100": 250, "200": 500} {
		t.Setenv(Variable, scale)
		if got := Count(1, 10, 250); got != want {
			t.Errorf("at scale %q: got %d, want %d", scale, got, want)
		}
	}
}

// A mistyped value must not run the quick tests in place of a campaign.
func TestBadScaleIsRefused(t *testing.T) {
	for _, scale := range []string{"0.2", "-1", "full"} {
		t.Run(scale, func(t *testing.T) {
			t.Setenv(Variable, scale)
			defer func() {
				if recover() == nil {
					t.Error("it was accepted")
				}
			}()
			Get()
		})
	}
}
