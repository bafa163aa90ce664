// Package expect reports files that did not arrive, as the setting expect describes them.
//
// A [Monitor] runs on a member and follows its status.Sampler. It reads the members' histories once for all
// entries of the setting, into one ruleTracker for each. A ruleTracker is pure: it gives a verdict for each
// expected sender from the first arrival of each file, the coverage of the histories and the current time. The
// Monitor publishes one health.Issue for each entry that is not satisfied or not evaluated yet, and package status
// collects it like any other issue.
//
// The Monitor also compares the settings expect and notify with those of the other members.
//
// The package stores nothing and queries no site.
//
// # Terms
//
// A rule is a parsed entry of the setting expect. Its required members are the members whose history must be
// complete to prove that a file is missing. They are usually the members that collect the rule's cluster.
//
// The coverage of a history is the period that has been read from it, and its gaps. A doubt is a reason why the
// Monitor cannot decide whether a file has arrived, such as a gap or a member that does not respond.
//
// A repeat is a further record of a file that has arrived before, for example after a resend. It does not count
// as a new file. A candidate is a record that may be a repeat, which only a search of older records can decide.
package expect
