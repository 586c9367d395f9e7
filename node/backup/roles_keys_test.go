package backup

import "testing"

func TestARestoredRoleHasItsAccessKeysAndNoOthers(t *testing.T) {
	for want, keys := range map[string][]int64{
		"": {0},
		" AND OPTIONS = {'add_access_keys': '5,6'}":                          {0, 5, 6},
		" AND OPTIONS = {'add_access_keys': '5', 'revoke_access_keys': '0'}": {5},
		" AND OPTIONS = {'revoke_access_keys': '0'}":                         {},
	} {
		if got := keyOptions(keys); got != want {
			t.Errorf("%v gives %q, want %q", keys, got, want)
		}
	}
}
