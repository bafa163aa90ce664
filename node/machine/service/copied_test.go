package service

import "testing"

func TestCopiedDirectoriesAreReadOnly(t *testing.T) {
	t.Parallel()
	got := Settings{Dirs: []string{"/srv/in", "/srv/a/in"}, Copied: []string{"/data/nas", "/home/ann/runs", "/srv/a", "/srv/in"}}.DropIn()
	want := `[Service]
ProtectHome=tmpfs
BindReadOnlyPaths="-/home/ann/runs"
ReadOnlyPaths="-/srv/a"
ReadWritePaths="-/srv/a/in"
`
	if got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}
