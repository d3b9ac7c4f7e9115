// A release records the git commit from which it was built. The record is the last line of the descriptor's `notes`, in the form of a git
// trailer. So the authors sign it, the bundle does not depend on it, and Instar 0.5.0 treats it as ordinary text (§16).

/** The git commit of a release. It is the authors' claim, and no peer verifies it. */
export interface SourceCommit {
  /** The full id of the commit. */
  readonly commit: string
  /** False if the working tree had uncommitted changes, so that the commit alone may not build the release. */
  readonly isClean: boolean
}

/** The maximum length of an author's notes. It leaves room for the trailer within the 4,000 characters that a descriptor allows. */
export const authorNotesLengthMax = 3900

const trailerPattern = /(?:^|\n\n)Source-Commit: ([0-9a-f]{40}|[0-9a-f]{64})( dirty)?$/

/** Returns the `notes` of a descriptor: the author's text, followed by the trailer if there is a commit. */
export function joinReleaseNotes(text: string, source: SourceCommit | undefined): string {
  if (source === undefined) return text
  return `${text === '' ? '' : `${text}\n\n`}Source-Commit: ${source.commit}${source.isClean ? '' : ' dirty'}`
}

/** Splits the `notes` of a descriptor into the author's text and the recorded commit. Never throws. */
export function splitReleaseNotes(notes: string): { readonly text: string; readonly source?: SourceCommit } {
  const found = trailerPattern.exec(notes)
  if (found === null) return { text: notes }
  const [, commit = '', dirty] = found
  return { text: notes.slice(0, found.index), source: { commit, isClean: dirty === undefined } }
}
