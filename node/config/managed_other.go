//go:build !linux

package config

func hasDefaultACL(string) bool { return false }
