package s3

import (
	"crypto/sha1"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
)

func retrieve(t *testing.T) (string, error) {
	v, err := provider{region: defaultRegion, transport: &http.Transport{}}.Retrieve(t.Context())
	return v.AccessKeyID + " " + v.SecretAccessKey + " " + v.SessionToken, err
}

func TestKeysInAProfile(t *testing.T) {
	for text, want := range map[string]string{
		"AWS_ACCESS_KEY_ID = id\nAWS_SECRET_ACCESS_KEY = a\nAWS_SESSION_TOKEN = t==": "id a t==",
		"aws_access_key_id=id\naws_secret_access_key = a#b;c\\\n":                    "id a#b;c\\ ",
		"aws_access_key_id=id\naws_secret_access_key = `%(a)s:b\n":                   "id `%(a)s:b ",
		"aws_access_key_id = \"id\"\naws_secret_access_key = a # since May":          "id a ",
		"aws_secret_access_key = hidden":                                             "partial credentials",
	} {
		for _, files := range [][2]string{{"", "[default]\n" + text}, {"[default]\n" + text, ""}} {
			isolate(t, files[0], files[1])
			if got, err := retrieve(t); err == nil && got != want || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden")) {
				t.Errorf("%s: got %q, %v", text, got, err)
			}
		}
	}
	isolate(t, "", someKeys, "AWS_ACCESS_KEY_ID=other")
	_, err := retrieve(t)
	wantError(t, err, "only one of AWS_ACCESS_KEY_ID")
}

func TestCredentialProcess(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs a shell script")
	}
	dir := t.TempDir()
	script := "#!/bin/sh\n[ \"$1\" = fail ] && { echo hidden; echo hidden >&2; exit 3; }\n[ \"$1\" = text ] && exec echo hidden\n" +
		`printf '{"Version": 1, "AccessKeyId": "%s", "SecretAccessKey": "%s", "Expiration": null}' "$#" "${1-none}"`
	mustWrite(t, filepath.Join(dir, "tool"), script)
	mustWrite(t, filepath.Join(dir, "my tool"), script)
	for line, want := range map[string]string{
		`DIR/tool`:                "0 none ",
		`"DIR/my tool" my\ item`:  "1 my item ",
		`DIR/my\ tool '$HOME' ""`: "2 $HOME ",
		`DIR/tool fail hidden`:    "exit status 3",
		`DIR/tool text`:           "printed no JSON",
		`DIR/tool "hidden`:        "failed",
	} {
		isolate(t, "[default]\ncredential_process = "+strings.ReplaceAll(line, "DIR", dir), "")
		if got, err := retrieve(t); err == nil && got != want || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden")) {
			t.Errorf("%s: got %q, %v", line, got, err)
		}
	}
}

func TestSingleSignOn(t *testing.T) {
	home := isolate(t, "[default]\nsso_session = work\nsso_account_id = 1\nsso_role_name = relay\n[sso-session work]\nsso_start_url = https://login.test\nsso_region = eu-west-1\n", "")
	mustWrite(t, filepath.Join(home, ".aws", "sso", "cache", fmt.Sprintf("%x.json", sha1.Sum([]byte("work")))), `{"accessToken": "t", "expiresAt": "2200-01-01T00:00:00Z"}`)
	b := mustOpen(t, Config{Overwrite: true}, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/federation/credentials":
			_, _ = fmt.Fprint(w, `{"roleCredentials": {"accessKeyId": "from-sso", "secretAccessKey": "s", "sessionToken": "t", "expiration": 7000000000000}}`)
		case strings.Contains(r.Header.Get("Authorization"), "from-sso") && r.Header.Get("X-Amz-Security-Token") == "t":
			accept(w, r)
		}
	})
	if err := b.Check(t.Context()); err != nil {
		t.Error(err)
	}
}

// issuer starts a loopback server that acts as STS and as the metadata services of an instance and a container. The
// access key says which of them has issued it. The counter is that of the requests to a metadata service.
func issuer(t *testing.T) (address string, metadataRequests *atomic.Int32) {
	metadataRequests = new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		const keys = `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": "s", "Token": "t", "Expiration": "2200-01-01T00:00:00Z"}`
		action := r.FormValue("Action")
		if action == "" {
			metadataRequests.Add(1)
		}
		switch {
		case r.FormValue("RoleArn") == "arn:denied":
			w.WriteHeader(http.StatusForbidden)
			_, _ = fmt.Fprint(w, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>No.</Message></Error></ErrorResponse>")
		case action != "":
			_, _ = fmt.Fprintf(w, "<%sResponse><%[1]sResult><Credentials><AccessKeyId>%[1]s</AccessKeyId><SecretAccessKey>s</SecretAccessKey>"+
				"<SessionToken>t</SessionToken><Expiration>2200-01-01T00:00:00Z</Expiration></Credentials></%[1]sResult></%[1]sResponse>", action)
		case r.URL.Path == "/container":
			_, _ = fmt.Fprintf(w, keys, "container")
		case strings.HasSuffix(r.URL.Path, "/relay"):
			_, _ = fmt.Fprintf(w, keys, "instance")
		default:
			w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
			_, _ = fmt.Fprint(w, "relay") // both the token and the name of the role
		}
	}))
	t.Cleanup(server.Close)
	return server.URL, metadataRequests
}

func TestRolesNeedTheFlagOnlyForAMetadataService(t *testing.T) {
	const (
		none     = "neither the AWS variables nor"
		conflict = "have other credentials"
		role     = "[default]\nrole_arn = arn:role\n"
		base     = "source_profile = base\n[profile base]\naws_access_key_id = id\naws_secret_access_key = secret\n"
	)
	for name, c := range map[string]struct{ config, variables, without, with string }{
		"instance":          {"[default]\ndefaults_mode = auto\n", "", none, "instance s t"},
		"container":         {"", "AWS_CONTAINER_CREDENTIALS_FULL_URI=URL/container", none, "container s t"},
		"role of instance":  {role + "credential_source = Ec2InstanceMetadata\n", "", none, "AssumeRole s t"},
		"role of container": {role + "credential_source = EcsContainer\n", "AWS_CONTAINER_CREDENTIALS_FULL_URI=URL/container", none, "AssumeRole s t"},
		"role of profile":   {role + base, "", "AssumeRole s t", conflict},
		"denied role":       {"[default]\nrole_arn = arn:denied\n" + base, "", "responds with AccessDenied: No.;", conflict},
		"pod":               {"", "AWS_ROLE_ARN=arn:role AWS_WEB_IDENTITY_TOKEN_FILE=TOKEN_PATH", "WebIdentity s t", "WebIdentity s t"},
		"keys":              {"", "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret", "id secret", conflict},
	} {
		t.Run(name, func(t *testing.T) {
			address, metadataRequests := issuer(t)
			token := filepath.Join(t.TempDir(), "token")
			mustWrite(t, token, "token")
			variables := strings.Fields(c.variables + " AWS_EC2_METADATA_SERVICE_ENDPOINT=URL")
			for i := range variables {
				variables[i] = strings.NewReplacer("URL", address, "TOKEN_PATH", token).Replace(variables[i])
			}
			isolate(t, c.config, "", append(variables, "AWS_ENDPOINT_URL_STS="+address)...)
			check := func(instanceRole bool, want string) {
				v, err := provider{instanceRole, defaultRegion, &http.Transport{}}.Retrieve(t.Context())
				if got := fmt.Sprintln(v.AccessKeyID, v.SecretAccessKey, v.SessionToken, err); !strings.Contains(got, want) {
					t.Errorf("--instance-role=%v: got %q, want %q", instanceRole, got, want)
				}
			}
			if check(false, c.without); metadataRequests.Load() > 0 {
				t.Error("a metadata service was queried")
			}
			check(true, c.with)
		})
	}
}
