package setup

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// subdirectoryDefault says which copied directories and inboxes of a plan get the setting subdirectories without a flag
// or an option. The zero value gives it to none. An outbox never gets it, because the node would empty its subdirectories.
type subdirectoryDefault struct {
	applies      bool
	isForManaged bool     // it applies to the inboxes that a site derives from its token
	except       []string // the directories that the existing configuration has without the setting
}

// WithDefaultSubdirectories returns the plan with the setting subdirectories for its new copied directories and inboxes.
// It reads the existing configuration, so the plan must have its directories and its management.
func (p Plan) WithDefaultSubdirectories() Plan {
	if p.NoSubdirectories || p.IsConfigured() {
		return p
	}
	p.byDefault = subdirectoryDefault{applies: true, isForManaged: true}
	old, _ := load(p.ConfigFile) // a missing or invalid file has no directories in use
	if old.Managed.BaseDir != "" && p.Existing != Replace {
		p.byDefault.isForManaged = old.Managed.InboxSubdirectories
	}
	for _, u := range old.Uploaders {
		if u.Copy != "" && !u.Subdirectories {
			p.byDefault.except = append(p.byDefault.except, u.Copy)
		}
	}
	for _, col := range old.Collectors {
		if col.Subdirectories {
			continue
		}
		p.byDefault.except = append(p.byDefault.except, col.Spool)
		if col.Managed {
			p.byDefault.isForManaged = false
		}
	}
	return p
}

// getsSubdirectories reports whether the flag or the default gives a copied directory or an inbox the setting
// subdirectories. The directory's option of that name still wins.
func (p Plan) getsSubdirectories(all SpoolOptions, s Spool) bool {
	isExcepted := slices.ContainsFunc(p.byDefault.except, func(dir string) bool { return isPath(dir, s.Path) })
	isDecided := isNumbered(all.of(s)) || all.HasTree(s)
	return p.Subdirectories || (p.byDefault.applies && !isExcepted && !isDecided)
}

// isNumbered reports whether options make an inbox numbered, which excludes subdirectories.
func isNumbered(options config.Options) bool { return options["numbered"] == "true" }
