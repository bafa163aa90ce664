// Package instance turns a command line of each, fetch or work into an instance of the packaged systemd template.
//
// A [Plan] has the arguments, variables, credentials and paths of the service. [Plan.Install] first tries them in a
// temporary unit with the service's user and sandbox, so a mistake leaves a running instance alone. [List] also finds
// the instances that were made by hand, and [Remove] removes one.
//
//	/etc/bucket-relay/<command>/    mode 0700, so only the unit's bind mount leads the service's user inside
//	  <name>/options                the package changes only the assignment of ARGS
//	  <name>/start-environment      variables; only root can read them
//	  <name>/start-*                copies of credentials, which belong to the service's user
//	  <name>/.check/                the same files during the trial
//	/etc/systemd/system/bucket-relay-<command>@<name>.service.d/60-start.conf
//	/var/lib/bucket-relay-<command>/<name>/   the command's HOME, with links to the files in the instance's directory
//	  bucket-relay-work-*/          a worker's directory, which only the worker removes
//
// All other files and lines belong to the operator, and survive a change and a removal.
//
// # Terms
//
// The trial is the run in the temporary unit, which precedes each installation or change.
package instance
