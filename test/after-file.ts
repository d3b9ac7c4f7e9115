// Test files share their loaded modules. So `afterAll` in a shared module would only run for the first file that imports it.

const cleanUps: Array<() => Promise<void>> = []

/** Runs `cleanUp` once, after the last test of the file that is running. */
export function afterFile(cleanUp: () => Promise<void>): void {
  cleanUps.push(cleanUp)
}

/** Runs what {@link afterFile} has collected. */
export async function cleanUpFile(): Promise<void> {
  await Promise.all(cleanUps.splice(0).map(cleanUp => cleanUp()))
}
