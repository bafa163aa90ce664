package setup

import "testing"

func TestInvitationCanNameADirectoryOnWindows(t *testing.T) {
	for dir, isValid := range map[string]bool{`D:\Lab Data`: true, `d:/data`: true, "/srv/A": true, `D:`: false, `D:Data`: false, `\Data`: false} {
		if got, err := RemoteDir(dir); (err == nil) != isValid || isValid && got != dir {
			t.Errorf("RemoteDir(%q) = %q, %v", dir, got, err)
		}
	}
}
