package statuscmd
