// Package look is the former place of package api/keyhistory.
//
// Deprecated: Use limpet/api/keyhistory.
package look

import "limpet/api/keyhistory"

// HistoryPath is the former name of keyhistory.HistoryPath.
//
// Deprecated: Use keyhistory.HistoryPath.
const HistoryPath = keyhistory.HistoryPath

// RevisionPath is the former name of keyhistory.RevisionPath.
//
// Deprecated: Use keyhistory.RevisionPath.
const RevisionPath = keyhistory.RevisionPath

// MaxChanges is the former name of keyhistory.MaxChanges.
//
// Deprecated: Use keyhistory.MaxChanges.
const MaxChanges = keyhistory.MaxChanges

// Config is the former name of keyhistory.Config.
//
// Deprecated: Use keyhistory.Config.
type Config = keyhistory.Config

// Line is the former name of keyhistory.Line.
//
// Deprecated: Use keyhistory.Line.
type Line = keyhistory.Line

// Head is the former name of keyhistory.Head.
//
// Deprecated: Use keyhistory.Head.
type Head = keyhistory.Head

// Change is the former name of keyhistory.Change.
//
// Deprecated: Use keyhistory.Change.
type Change = keyhistory.Change

// End is the former name of keyhistory.End.
//
// Deprecated: Use keyhistory.End.
type End = keyhistory.End

// Moment is the former name of keyhistory.Moment.
//
// Deprecated: Use keyhistory.Moment.
type Moment = keyhistory.Moment

// Found is the former name of keyhistory.Found.
//
// Deprecated: Use keyhistory.Found.
type Found = keyhistory.Found

// Face is the former name of keyhistory.Handler.
//
// Deprecated: Use keyhistory.Handler.
type Face = keyhistory.Handler

// New is the former name of keyhistory.New.
//
// Deprecated: Use keyhistory.New.
func New(cfg Config) *Face { return keyhistory.New(cfg) }
