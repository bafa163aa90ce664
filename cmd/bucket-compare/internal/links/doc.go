// Package links measures bucket-relay against rsync and Syncthing over emulated links.
//
// A trial is one run of one workload with one tool. Each trial has its own link, directories and processes. All tools
// run in the link's network namespaces, which have no other route.
package links
