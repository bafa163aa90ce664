package httpapi

import "testing"

func TestJobsOfASiteFollowFromItsRetainedFiles(t *testing.T) {
	account := Account{Delivered: 50, ToGo: 3, Failed: 1}
	for retained, want := range map[Retained]Jobs{
		{}:                      {},
		{Files: 34, Failed: 2}:  {Done: 16, ToGo: 35, Failed: 3},
		{Files: 99, Failed: 99}: {ToGo: 3, Failed: 51},
	} {
		if got := SiteJobs(account, retained); got != want {
			t.Errorf("with %+v: got %+v, want %+v", retained, got, want)
		}
	}
}
