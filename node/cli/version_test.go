package cli

import (
	"os"
	"regexp"
	"runtime/debug"
	"testing"
)

func TestReleaseIsTheChangelogsNewest(t *testing.T) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	newest := regexp.MustCompile(`(?m)^## (\d+\.\d+\.\d+)\b`).FindSubmatch(changelog)
	if newest == nil || string(newest[1]) != release {
		t.Errorf("the release is %s, but the newest heading of CHANGELOG.md is %q", release, newest)
	}
}

func TestVersionNamesTheRelease(t *testing.T) {
	commit := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.time", Value: "today"}}
	for want, info := range map[string]*debug.BuildInfo{
		release: {Main: debug.Module{Version: "(devel)"}},
		release + " (0123456789ab of today, go1)": {GoVersion: "go1", Settings: commit},
		release + " (v0.0.0-1-abc, go1)":          {GoVersion: "go1", Main: debug.Module{Version: "v0.0.0-1-abc"}},
	} {
		if got := versionOf(info); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
