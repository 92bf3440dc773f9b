package main

import (
	"go/types"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

func isInternal(p *types.Package) bool {
	return slices.Contains(strings.Split(p.Path(), "/"), "internal")
}

// undoMoves gives each type of current that has left an alias behind the package and the name that it has in old.
//
// apidiff identifies a type of another package by its path and name. So it calls every such move incompatible,
// although programs still compile, and does not compare the fields and methods. After undoMoves it compares them.
func undoMoves(old, current *apidiff.Module) {
	taken := map[*types.TypeName]bool{} // types of current that already stand for a type of old
	var aliases [][2]*types.TypeName    // in old and in current
	for _, oldPackage := range old.Packages {
		i := slices.IndexFunc(current.Packages, func(p *types.Package) bool { return p.Path() == oldPackage.Path() })
		if i < 0 {
			continue
		}
		for _, name := range oldPackage.Scope().Names() {
			was, wasType := oldPackage.Scope().Lookup(name).(*types.TypeName)
			is, isType := current.Packages[i].Scope().Lookup(name).(*types.TypeName)
			switch {
			case !wasType || !isType || !was.Exported():
			case is.IsAlias():
				aliases = append(aliases, [2]*types.TypeName{was, is})
			default:
				taken[is] = true
			}
		}
	}
	for _, pair := range aliases {
		was, is := pair[0], pair[1]
		oldType, newType := declaration(was), declaration(is)
		if oldType == nil || newType == nil || taken[newType] {
			continue
		}
		if oldType != was && !isInternal(oldType.Pkg()) {
			continue // it is compared where it is declared
		}
		taken[newType] = true
		rename(oldType, was)
		rename(newType, is)
	}
	forgetInternalPaths(old)
	forgetInternalPaths(current)
}

// forgetInternalPaths identifies the types of internal packages by the package's name alone. A program can use such a
// type through an exported field or function, but cannot import its path. So that package may move.
func forgetInternalPaths(m *apidiff.Module) {
	for _, p := range m.Packages {
		for _, imported := range p.Imports() {
			pathless := types.NewPackage("internal/"+imported.Name(), imported.Name())
			for _, name := range imported.Scope().Names() {
				if t, ok := imported.Scope().Lookup(name).(*types.TypeName); ok && isInternal(t.Pkg()) {
					*t = *types.NewTypeName(t.Pos(), pathless, name, t.Type())
				}
			}
		}
	}
}

// declaration returns the declaration of the type that name stands for, or nil if that type has none.
func declaration(name *types.TypeName) *types.TypeName {
	named, ok := types.Unalias(name.Type()).(*types.Named)
	if !ok || named.Obj().Pkg() == nil {
		return nil
	}
	return named.Obj()
}

// rename gives a type the package and the name of its alias, in all places that use the type.
func rename(declared, alias *types.TypeName) {
	*declared = *types.NewTypeName(declared.Pos(), alias.Pkg(), alias.Name(), declared.Type())
}
