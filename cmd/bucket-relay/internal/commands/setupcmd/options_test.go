package setupcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
)

func TestNewTimesAreShownInLocalTime(t *testing.T) {
	now := time.Date(2027, time.January, 4, 9, 0, 0, 0, time.FixedZone("PST", -8*60*60))
	for want, u := range map[string]config.Uploader{
		"opens next on Mon 14:00 PST, and closes on Mon 22:00 PST; a":   {SendWindow: []string{"22:00-06:00"}, CronTime: config.DefaultCronTime},
		"is open until Mon 10:00 PST, and opens again on Tue 08:00 PST": {SendWindow: []string{"16:00-18:00"}, CronTime: config.DefaultCronTime},
		"closes on Mon 21:00 PST\n":                                     {SendWindow: []string{"22:00-06:00 Europe/Berlin"}, CronTime: config.DefaultCronTime},
		"next on Mon 2027-01-04 18:00 PST":                              {CronTime: "0 0 2 * * *"},
		"holds no file back":                                            {CronTime: "0 0 2 * * *", Watch: true},
	} {
		u.Spool = "/srv/A"
		cfg := config.Config{Uploaders: []config.Uploader{u}}
		var first, again strings.Builder
		noteTimes(&first, config.Config{}, cfg, now)
		if !strings.Contains(first.String(), want) {
			t.Errorf("got %q, want %q", first.String(), want)
		}
		noteTimes(&again, cfg, cfg, now)
		if again.Len() > 0 {
			t.Errorf("unchanged settings print %q", again.String())
		}
	}
}
