// A release records the git commit from which it was built. The record is the last line of the descriptor's `notes`, in the form of a git
// trailer. So the authors sign it, the bundle does not depend on it, and Instar 0.5.0 treats it as ordinary text (§16). A release with
// `--no-check` has a second trailer before that one.

/** The git commit of a release. It is the authors' claim, and no peer verifies it. */
export interface SourceCommit {
  /** The full id of the commit. */
  readonly commit: string
  /** False if the working tree had uncommitted changes, so that the commit alone may not build the release. */
  readonly isClean: boolean
}

/** The maximum length of an author's notes. It leaves room for both trailers within the 4,000 characters that a descriptor allows. */
export const authorNotesLengthMax = 3900

const trailerPattern = /(?:^|\n\n)Source-Commit: ([0-9a-f]{40}|[0-9a-f]{64})( dirty)?$/
const uncheckedPattern = /(?:^|\n\n)Checked: no$/

/** The parts of a descriptor's `notes`. */
interface ReleaseNotes {
  readonly text: string
  readonly source?: SourceCommit
  /** Present if the author has skipped the check of the release. */
  readonly isUnchecked?: true
}

/** Returns the `notes` of a descriptor: the author's text, followed by the trailers that apply. */
export function joinReleaseNotes(text: string, source: SourceCommit | undefined, isUnchecked = false): string {
  const commit = source === undefined ? '' : `Source-Commit: ${source.commit}${source.isClean ? '' : ' dirty'}`
  return [text, isUnchecked ? 'Checked: no' : '', commit].filter(part => part !== '').join('\n\n')
}

/** Splits the `notes` of a descriptor into the author's text and the trailers. Never throws. */
export function splitReleaseNotes(notes: string): ReleaseNotes {
  const [, commit, dirty] = trailerPattern.exec(notes) ?? []
  const rest = notes.replace(trailerPattern, '')
  return {
    text: rest.replace(uncheckedPattern, ''),
    ...(commit !== undefined && { source: { commit, isClean: dirty === undefined } }),
    ...(uncheckedPattern.test(rest) && { isUnchecked: true })
  }
}
