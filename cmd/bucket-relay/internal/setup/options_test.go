package setup

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

func checkValues(t *testing.T, schema config.Schema, cases map[string]string) {
	t.Helper()
	for text, want := range cases {
		v, err := ParseValue("--flag", text, schema)
		got := fmt.Sprint(v.Target, " ", v.On, v.Options)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestOptionsOfAnOutbox(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"old,ordered", "old,name=x", "data"} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	checkValues(t, config.OutboxSchema(), map[string]string{
		"s,ordered,rate=1MB/s":                          "s [] map[ordered:true rate:1MB/s]",
		"s=/a,ordered,rate=1MB/s":                       "s=/a [] map[ordered:true rate:1MB/s]",
		"s,No-Max-Age,watch=false":                      "map[max_age: watch:false]",
		`s=/a,send_window="Sat,Sun Asia/Tokyo",ordered`: "s=/a [] map[ordered:true send_window:Sat,Sun Asia/Tokyo]",
		"s,send_window=Sat,send_window=Sun":             "map[send_window:Sat;Sun]",
		"s=/a,ignore=^tmp/":                             "s=/a [] map[ignore:^tmp/]",

		`s=/a,ignore="tmp/old"`:        "s=/a [] map[ignore:tmp/old]",
		"s=/a,cron_time=*/5 * * * * *": "s=/a [] map[cron_time:",
		"s=/a,name=x,rate=5000/s":      "s=/a [] map[name:x rate:5000/s]",

		"s=/a,exclude=cache/":                      "s=/a [] map[exclude:cache/]",
		"s=/a,match=*.{a,b},match={c,d}/*,ordered": "s=/a [] map[match:*.{a,b};{c,d}/* ordered:true]",
		"s=/a,exclude={,ordered":                   "s=/a [] map[exclude:{ ordered:true]",

		"s=/a,b/c,ordered":         "s=/a,b/c [] map[ordered:true]",
		"s=/a,ordered/":            "s=/a,ordered/ [] map[]",
		"s=/y=1,month=2/out":       "s=/y=1,month=2/out [] map[]",
		"s=/a,name=x/":             "s=/a,name=x/ [] map[]",
		"s=old,ordered":            "s=old,ordered [] map[]",
		"s=old,name=x/new,ordered": "s=old,name=x/new [] map[ordered:true]",

		"s=data,2024/out":                        "s=data,2024/out [] map[]",
		"s=data,month=2/out/":                    "s=data,month=2/out/ [] map[]",
		"s=data,ordered,hours=Sat Europe/Berlin": "not an option",
		"s=data,archive=/a/b":                    "--archive DIRECTORY",
		"s=data,rate:1MB/s":                      "as in rate=VALUE",
		"s=data,rate 1MB/s":                      "as in rate=VALUE",
		"s=data,22:00-06:00 Europe/Berlin":       "not an option",
		"s=data,1MB/s":                           "not an option",

		"s,numbered":            "it belongs to --collect",
		"s,window=22:00-06:00":  `did you mean "send_window"?`,
		"s,orderd":              `did you mean "ordered"?`,
		"s=/a,rat=1MB/s":        `did you mean "rate"?`,
		"s=/a,bandwidth=1MB/s":  "the options are name, ",
		"s,send_window=Sat,Sun": "in quotes",
		`s,filter="a`:           "closing quote",
		"s,rate":                "needs a value",
		"s,rate=fast":           "does not end in /s",
		"s,rate=8Mb/s":          "not bits",
		"s,ordered,no-ordered":  "given twice",
		"s,no-rate=1":           "takes no value",
		"s,name=a\nb":           "control character",
	})
}

func TestOptionsOfAnInbox(t *testing.T) {
	checkValues(t, config.InboxSchema(), map[string]string{
		"replace":                      "replace []",
		"p,numbered,file_mode=0644":    "p [] map[file_mode:0644 numbered:true]",
		"p,on_conflict=replace":        "p [replace] map[]",
		"p,replace,on_conflict=reject": "given twice",
		"p=/a,b":                       `"b" is not an option`,
		"p=/a,b/,replace":              "p=/a,b/ [replace]",
		"p=/a,b,replace":               `"b" is not an option`,
		"p=/a,replace,":                `"" is not an option`,
		"p=/a, Replace":                "p=/a [replace]",
		"p=/a,BY_sender":               "p=/a [by-sender]",
		"p=/a,replace/":                "p=/a,replace/ []",
		"p,replace=/a":                 "put the options after the directory",
		"p,alarms,replace":             "repeat --flag",
		"p,procesed":                   `did you mean "processed"?`,
		"*,replace":                    "needs the name of one cluster",
	})
}

// A new directory is accepted unless its last element has a comma.
func TestPathWithACommaKeepsItsMeaning(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("present", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, schema := range []config.Schema{config.OutboxSchema(), config.InboxSchema()} {
		for _, rest := range []string{
			"date=1/c", "date=1/s", "rate=8000/c", "name=John Doe/c", "filter=red/c", "id=7,port=2/c", "ordered,day=Mon,b/c", "tz=Europe/Berlin", "rate=1MB/s/",
			"rate 1/s", "room4b/h", "06:00-14:00 Shift/out",
		} {
			for _, target := range []string{"x=missing," + rest, "x=present," + rest} {
				checkValues(t, schema, map[string]string{target: target + " [] map[]", target + ",subdirectories": target + " [] map[subdirectories:true]"})
			}
		}
	}
}

func TestInvitationCannotNameAnExcludeFile(t *testing.T) {
	token := keyring.Token{
		Scopes: []string{"send:a"}, Expires: time.Now().Add(time.Hour),
		SendOptions: config.SendOptions{"a": {"rate": "1MB/s", config.OptionExcludeFrom: "/excludes"}},
	}
	p := sitePlan(t.TempDir())
	p.Token = keyring.NewRing(keyring.NewKey(time.Now())).Sign(&token, keyring.KeyID{})
	p.Management = OptedOut
	p.KeepInvitedOptions()
	for _, options := range []SpoolOptions{p.Local.Send, p.Local.Copy} {
		if got := options.of(Spool{Cluster: "a"}).After("a"); got != "a,rate=1MB/s" {
			t.Errorf("the configuration gets %s", got)
		}
	}
}
