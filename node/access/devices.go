package access

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file admits one machine for each token that names a site. See "One machine for each invitation" in
// ../network/fleet/DESIGN.md.

// Fingerprint identifies the installation of a token on this machine, without using the data directory. It returns "" if
// the token file is unreadable.
func Fingerprint(tokenFile string) string {
	info, err := safepath.Stat(tokenFile)
	if err != nil {
		return ""
	}
	tokenFile, _ = filepath.Abs(tokenFile) // a command may name the file in another way than the configuration
	tokenFile = config.Resolve(tokenFile)
	machine, _ := os.ReadFile("/etc/machine-id") // Windows and most containers have none
	var host string
	if len(machine) > 0 { // copies of an image often share the id; a container's host name changes when it is recreated
		host, _ = os.Hostname()
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "bucket-relay/1 machine %q %q %q %d", machine, host, tokenFile, info.ModTime().UnixNano()))
	return hex.EncodeToString(sum[:16])
}

func (cc *clientCredentials) fingerprint() string {
	cc.mu.Lock()
	tokenFile := cc.tokenPath
	cc.mu.Unlock()
	return Fingerprint(tokenFile)
}

func (cc *clientCredentials) setTokenPath(path string) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	cc.tokenPath = path
}

// refusal returns a stuck condition while the members refuse this node as a second machine.
func (cc *clientCredentials) refusal() spool.Condition {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	p, isProblem := errors.AsType[*httpapi.Problem](cc.renewErr)
	if !isProblem || !errors.Is(p, httpapi.ErrForbidden) {
		return spool.Condition{}
	}
	reason, _, _ := strings.Cut(p.Detail, "; ")
	return spool.Stuck(spool.CodeToken, reason, secondMachineRemedy(cc.current.Load().token.Holder))
}

// applicant is a caller that requests a certificate with the token of a site.
type applicant struct {
	fsm.Device
	token    string // id
	isProven bool   // the node has shown that it has its private key
	isDryRun bool
}

// recordAfter returns the device that a grant must have once the applicant is admitted. Anyone may know a public key, so
// only a proven request changes the fingerprint of a node.
func (a applicant) recordAfter(holder fsm.Device) fsm.Device {
	if a.Node == holder.Node && (!a.isProven || a.Fingerprint == "") {
		return holder
	}
	return a.Device
}

// admitDevice returns ErrForbidden if the token of a certificate request belongs to another machine. If the request is
// from a node and is no dry run, the token belongs to that node afterwards.
func (t Tokens) admitDevice(r *admin.Request, token keyring.Token, req httpapi.CertificateRequest) error {
	if t.static || token.Holder == "" || token.IsForWorkers() {
		return nil
	}
	a := applicant{token: token.ID, isProven: keyring.ProvenID(r.TLS, req.Key) != "", isDryRun: req.DryRun}
	a.Node = keyring.IDOf(req.Key)
	a.Fingerprint = req.Fingerprint
	if req.DryRun {
		a.Device = fsm.Device{Node: req.Node}
	}
	table, _ := t.network.Table()
	grant, _ := table.Grant(token.ID)
	if isCommand(r) && !req.DryRun {
		return checkCommand(grant, req.Fingerprint)
	}
	isRecorded := grant.Device.Node != "" && grant.Device == a.recordAfter(grant.Device)
	if isRecorded {
		return nil
	}
	records, err := t.records()
	if err != nil && grant.Device.Node == a.Node {
		return nil // a starting member records nothing
	}
	if err != nil {
		return err
	}
	return records.admit(r, a, t.refusals)
}

// isCommand reports whether a request lacks the run that every request of a site's node has.
func isCommand(r *admin.Request) bool {
	run, _ := httpapi.ParseRun(r.Header)
	return run == ""
}

// checkCommand admits a caller such as `send`, which has a new key pair each time and never uses up an invitation. A
// device without a fingerprint may run version 0.12.0, whose commands state none.
func checkCommand(g fsm.Grant, fingerprint string) error {
	if g.Device.Fingerprint != "" && g.Device.Fingerprint != fingerprint {
		return usedError(g.Site)
	}
	return nil
}

// admit decides by the leader's table. A site that the network already knows needs no leader.
func (rs Records) admit(r *admin.Request, a applicant, refusals *rejectionLog) error {
	table, _ := rs.confirmedTable(r.Context()) // the write fails if the table is stale
	grant, found := table.Grant(a.token)
	isSupported := grant.Device.Node != "" || rs.member.CheckLevel(fsm.LevelDevices) == nil
	if !found || !isSupported {
		return nil
	}
	holder := grant.Device
	if holder.Node == "" {
		holder.Node = rs.member.LastDevice(a.token)
	}
	isHolder := holder.Node == a.Node
	if holder.Node != "" && !isHolder {
		if err := rs.checkReturn(grant.Site, holder, a); err != nil {
			r.MarkRejectionLogged()
			if refusals.add(a.Node + " " + err.Error()) {
				r.ChangeLog().Warn("second machine refused", "site", grant.Site, "node", a.Node, "err", err)
			}
			return err
		}
	}
	if a.isDryRun {
		return nil
	}
	err := rs.PutDevice(r.Context(), fsm.DevicePut{Token: a.token, Device: a.recordAfter(holder), Previous: grant.Device.Node})
	if isHolder {
		return nil // after an error, its next request repeats the write
	}
	if err != nil {
		return err
	}
	r.ChangeLog().Info("machine admitted", "site", grant.Site, "node", a.Node, "previous", holder.Node)
	_, _ = rs.confirmedTable(r.Context()) // this member should accept the node's next request
	return nil
}

// checkReturn returns an error unless the applicant is the holder's machine with another data directory.
func (rs Records) checkReturn(site string, holder fsm.Device, a applicant) error {
	if holder.Fingerprint == "" || holder.Fingerprint != a.Fingerprint {
		return usedError(site)
	}
	if rs.member.IsConnected(holder.Node) {
		return httpapi.Problemf(httpapi.ErrForbidden, "another node is still connected with the invitation for %s, and this node follows when it has stopped; %s",
			site, secondMachineRemedy(site))
	}
	return nil
}

func usedError(site string) error {
	return httpapi.Problemf(httpapi.ErrForbidden, "another machine has already used the invitation for %s; %s", site, secondMachineRemedy(site))
}

func secondMachineRemedy(site string) message.Text {
	return message.Format("to let this machine replace it, run %s; to add this machine, invite it under its own name", httpapi.ReplaceCommand(site))
}

// PutDevice stores the device of a grant. It returns ErrConflict if another device came first.
func (rs Records) PutDevice(ctx context.Context, put fsm.DevicePut) error {
	_, err := rs.member.Write(ctx, put, func(ctx context.Context, c *httpapi.Client) error { return c.PutDevice(ctx, put) })
	return err
}

func (rs Records) servePutDevice(w http.ResponseWriter, r *admin.Request, put fsm.DevicePut) error {
	if err := rs.PutDevice(r.Context(), put); err != nil {
		return err
	}
	return admin.Changed(w, r, "device of token recorded", put.Token)
}

// checkUploader completes the authorization of an upload. Once a machine has used the token of a site, an upload with that
// token needs the certificate of its node or of one of its commands. A poll of the table needs none, because it precedes
// the first certificate.
func (c *Control) checkUploader(r *http.Request) error {
	sender := c.Sender(r)
	table, _ := c.network.Table()
	if sender.Node != "" && keyring.IsOfCommand(r.TLS) {
		return nil
	}
	if err := checkDevice(table, sender.Token, sender.Node); err != nil {
		return errors.Join(err, httpapi.ErrReconnect)
	}
	return nil
}

// checkDevice rejects a node other than the device of a token. node is empty for a caller without a certificate. The
// error is temporary, because the device itself gets it until its certificate and this node's table have arrived.
func checkDevice(table fsm.Table, token, node string) error {
	if grant, _ := table.Grant(token); grant.Excludes(node) {
		return httpapi.Problemf(httpapi.ErrUnavailable, "the token of %s works only with the certificate of the machine that has used it first; %s",
			grant.Site, secondMachineRemedy(grant.Site))
	}
	return nil
}
