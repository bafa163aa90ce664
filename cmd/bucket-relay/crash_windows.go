package main

// configureCrashes does nothing on Windows, where the service manager restarts a process after any exit code.
func configureCrashes() {}
