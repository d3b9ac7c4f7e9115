/** A fault that stops a release, unless its author accepts it by name. It has only plain values, because a worker sends it as JSON. */
export interface CheckedHarm {
  readonly kind: 'initialize' | 'index' | 'check'
  /** With `kind`, it forms the name of the harm. */
  readonly subject?: string
  /** Whole sentences. The release records them for its signers. */
  readonly text: string
  /** The lines that show the harm, and that say how to remove it. */
  readonly remedy: readonly string[]
}
