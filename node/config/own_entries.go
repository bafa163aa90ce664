package config

import (
	"slices"
	"strings"
)

// OwnEntries returns the entries of a site's file that an invitation cannot recreate, as flags of join with a placeholder,
// such as "--copy photos=DIRECTORY,tree". They omit the options that a replacement device gets without a flag.
func (c Config) OwnEntries() (flags []string) {
	add := func(flag, cluster string, options, implied []string) {
		own := slices.DeleteFunc(options, func(option string) bool {
			name, _, _ := strings.Cut(option, "=")
			return slices.Contains(implied, name)
		})
		if len(own) > 0 || flag == "--copy" {
			flags = append(flags, flag+" "+strings.Join(append([]string{cluster + "=DIRECTORY"}, own...), ","))
		}
	}
	for _, u := range c.ListedUploaders() {
		flag := "--send"
		implied := slices.Clone(c.source.central[u.Spool])
		if u.Copy != "" {
			flag = "--copy"
			implied = append(implied, OptionSubdirectories)
		}
		if u.HasDefaultArchive {
			implied = append(implied, "archive")
		}
		for _, cluster := range u.Nexthop.Clusters() {
			add(flag, string(cluster), u.ChosenOptions(), implied)
		}
	}
	for _, col := range c.ListedCollectors() {
		add("--collect", string(col.Cluster), col.ChosenOptions(), append(InboxOptionNames(), OptionSubdirectories))
	}
	return flags
}
