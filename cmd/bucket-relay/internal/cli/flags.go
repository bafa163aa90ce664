package cli

import "github.com/spf13/cobra"

// CollectorHelp ends the help of each command that takes a collector.
const CollectorHelp = `A collector is an inbox. Give it by its node, such as shop-4, or by its id. If
the node has several inboxes, add the cluster: prices@shop-4.`

// WideFlag adds --wide to a command whose table names collectors.
func WideFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("wide", false, "also show the ids of inboxes")
}

// InboxOptionsHelp explains the options of --collect.
const InboxOptionsHelp = `Options of an inbox follow the value of --collect, as in orders,processed:
  processed  senders keep each file until the consumer has finished with it,
             and send it again if the inbox is lost; not together with replace
  worker     like processed, and senders move waiting files from a slow or
             stopped worker to the others; creates a new cluster in the mode one
  by-sender  each sender has a directory, as in shop-3/sales.csv
  replace    a new file replaces an unread file of the same name
  results    keep one complete, current run of each job; includes subdirectories`

// SendOptionsHelp explains the options of --send that the centre can choose.
const SendOptionsHelp = `Options of a site's outbox follow the value of --send, as in sales,rate=1MB/s:
  ordered            deliver the files in the order in which they were completed
  rate=RATE          send at most this many bytes, such as 200KB/s
  send_window=TIMES  send only then, as in 'sales,send_window="Sat,Sun Local"'`
