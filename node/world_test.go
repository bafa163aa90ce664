package node

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func TestFilesFlowWhileTheLeaderIsCutOff(t *testing.T) {
	tier.Quick(t, "Independence from the control plane")
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		shop := w.addSite("shop")
		w.awaitOK(w.members...)
		former := w.awaitLeader(w.members...)
		others := slices.DeleteFunc(slices.Clone(w.members), func(m *resident) bool { return m == former })

		w.Isolate(former.name)
		shop.send(former, "held")
		shop.send(others[0], "up")
		others[1].send(shop, "down")
		former.send(former, "local")
		others[0].await("up")
		shop.await("down")
		former.await("local")
		w.awaitLeader(others...)
		former.wantEmptyInbox()

		w.Heal()
		former.await("held")
		w.awaitLeader(w.members...)
		w.awaitOK(append(w.members, shop)...)
	})
}

func TestCommandWaitsForTheElectionAfterTheLeaderHasVanished(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.awaitOK(w.members...)
		former := w.awaitLeader(w.members...)
		others := slices.DeleteFunc(slices.Clone(w.members), func(m *resident) bool { return m == former })
		access := others[0].access.Outgoing()
		access.AwaitsElection = true
		command, err := httpapi.NewClientWith(access, others[0].name)
		w.must(err)
		defer command.Close()

		w.Isolate(former.name)
		if _, err := command.NewToken(t.Context(), httpapi.TokenRequest{Site: "shop", Valid: "720h", Scopes: []string{"send:*"}}); err != nil {
			t.Fatalf("the change has failed during the election: %v", err)
		}
	})
}

// The credentials of members and sites must outlast a closure, or be renewed after it.
func TestNetworkResumesAfterAWeekWithoutPower(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		shop := w.addSite("shop")
		all := append(slices.Clone(w.members), shop)
		w.awaitOK(all...)
		for _, r := range all {
			r.stop()
		}
		shop.send(w.members[0], "up")
		w.members[1].send(shop, "down")

		time.Sleep(7 * 24 * time.Hour)
		for _, r := range slices.Backward(all) {
			r.start()
		}
		w.members[0].await("up")
		shop.await("down")
		w.awaitLeader(w.members...)
		w.awaitOK(all...)
	})
}

func TestFilesArriveOnceThroughRandomFaults(t *testing.T) {
	tier.Quick(t, "No loss", "No duplicates")
	t.Parallel()
	for seed := range tier.Sample[uint64](t, 1, 4) {
		simnet.Run(t, fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			w := newWorld(t, "n1", "n2", "n3")
			all := append(slices.Clone(w.members), w.addSite("shop"))
			w.awaitOK(all...)
			pick := func() *resident { return all[random.IntN(len(all))] }
			faults := []func(*resident){
				func(r *resident) { w.Isolate(r.name) },
				func(r *resident) { w.Cut(r.name, pick().name) },
				func(r *resident) { w.Reset(r.name, simnet.Anywhere) },
				func(r *resident) { w.Host(r.name).SetDelay(time.Duration(random.IntN(40)) * time.Millisecond) },
				func(r *resident) { r.stop(); r.start() },
				func(*resident) { w.Heal() },
			}
			var receivers []*resident // by the label of the file
			for step := range 20 {
				receivers = append(receivers, pick())
				pick().send(receivers[step], fmt.Sprint(step))
				time.Sleep(time.Duration(random.IntN(200)) * time.Millisecond) // the fault may hit the transfer
				faults[random.IntN(len(faults))](pick())
				time.Sleep(time.Duration(random.IntN(5000)) * time.Millisecond)
			}

			w.Heal()
			for label, r := range receivers {
				r.await(fmt.Sprint(label))
			}
			w.awaitLeader(w.members...)
			w.awaitOK(all...)
			for _, r := range all {
				r.awaitEmptyOutbox()
			}
			for _, r := range all {
				r.wantEmptyInbox()
			}
		})
	}
}
