/** Turns the error for a missing file into `undefined`, and throws every other error again. Pass it to `catch`. */
export function unlessMissing(error: unknown): undefined {
  if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
}
