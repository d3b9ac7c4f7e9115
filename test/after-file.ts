// Clean-up hooks for shared test modules. Such a module is loaded once for many test files, so an `afterAll` in it would run only for the
// first file that imports it.

const cleanUps: Array<() => Promise<void>> = []

/** Runs `cleanUp` once, after the last test of the file that is running. */
export function afterFile(cleanUp: () => Promise<void>): void {
  cleanUps.push(cleanUp)
}

/** Runs and removes the functions that were registered with {@link afterFile}. */
export async function cleanUpFile(): Promise<void> {
  await Promise.all(cleanUps.splice(0).map(cleanUp => cleanUp()))
}
