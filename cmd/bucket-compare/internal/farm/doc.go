// Package farm measures bucket-relay work: its speed beside GNU parallel and lasting workers, its start, its memory,
// and the state that a member keeps of replaced workers.
//
// Each trial has a new testbed, in which a sender submits jobs and collects their results. A tool takes the jobs to the
// workers.
package farm
