//go:build linux

package links

import (
	"errors"
	"os"
	"strings"
	"text/template"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// syncthingConfig turns off everything that contacts a third party: discovery, relays, NAT
// traversal, usage and crash reports, and upgrades. Two settings favour Syncthing in the comparison:
// it compresses file data, and it waits 1 s instead of 10 s before it scans a change.
var syncthingConfig = template.Must(template.New("config").Parse(`<configuration version="36">
  <folder id="f" path="{{html .Folder}}" type="{{.FolderType}}" rescanIntervalS="3600" fsWatcherEnabled="true" fsWatcherDelayS="1">
    <device id="{{.ID}}"></device>
    <device id="{{.Peer.ID}}"></device>
  </folder>
  <device id="{{.Peer.ID}}" compression="always"><address>{{.PeerAddress}}</address></device>
  <gui enabled="false"></gui>
  <options>
    <listenAddress>tcp://{{.Host.Address}}:22000</listenAddress>
    <globalAnnounceEnabled>false</globalAnnounceEnabled>
    <localAnnounceEnabled>false</localAnnounceEnabled>
    <relaysEnabled>false</relaysEnabled>
    <natEnabled>false</natEnabled>
    <stunKeepaliveStartS>0</stunKeepaliveStartS>
    <urAccepted>-1</urAccepted>
    <crashReportingEnabled>false</crashReportingEnabled>
    <autoUpgradeIntervalH>0</autoUpgradeIntervalH>
    <startBrowser>false</startBrowser>
    <setLowPriority>false</setLowPriority>
  </options>
</configuration>
`))

// syncthingDevice is one end of a Syncthing pair.
type syncthingDevice struct {
	Name, ID           string
	Host               *wan.Host
	Folder, FolderType string
	Peer               *syncthingDevice
	PeerAddress        string // "dynamic" never resolves, because discovery is off
}

// startSyncthing shares the outbox with the inbox. Only the site opens connections.
func startSyncthing(b *testbed) error {
	centre := &syncthingDevice{
		Name:        "centre",
		Host:        b.link.Centre,
		Folder:      b.Path(inboxDir),
		FolderType:  "receiveonly",
		PeerAddress: "dynamic",
	}
	site := &syncthingDevice{
		Name:        "site",
		Host:        b.link.Site,
		Folder:      b.Path(outboxDir),
		FolderType:  "sendonly",
		PeerAddress: "tcp://" + wan.CentreAddress + ":22000",
	}
	centre.Peer = site
	site.Peer = centre
	if err := errors.Join(centre.generateID(b), site.generateID(b)); err != nil {
		return err
	}
	if err := centre.start(b); err != nil {
		return err
	}
	if err := b.AwaitListener(b.link.Centre, wan.CentreAddress+":22000"); err != nil {
		return err
	}
	return site.start(b)
}

func (d *syncthingDevice) generateID(b *testbed) error {
	err := b.RunLogged(d.Name,
		b.Command(d.Host, "syncthing", "generate", "--no-default-folder", "--skip-port-probing", "--home", b.Path(d.Name)))
	if err != nil {
		return err
	}
	d.ID, err = b.Output(d.Name, b.Command(d.Host, "syncthing", "serve", "--device-id", "--home", b.Path(d.Name)))
	return err
}

func (d *syncthingDevice) start(b *testbed) error {
	var config strings.Builder
	if err := syncthingConfig.Execute(&config, d); err != nil {
		return err
	}
	if err := errors.Join(b.Write(d.Name+"/config.xml", config.String()), os.Mkdir(d.Folder+"/.stfolder", 0o700)); err != nil {
		return err
	}
	b.Serve(d.Name, b.Command(d.Host, "syncthing", "serve", "--no-browser", "--no-restart", "--no-upgrade", "--home", b.Path(d.Name)))
	return nil
}
