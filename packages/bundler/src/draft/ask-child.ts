import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { forkConfined } from '@instar/sandbox/confinement'

/** The folder of this package, which a confined process may read. */
export const ownPackage = fileURLToPath(new URL('../..', import.meta.url))

/**
 * Sends a request to a new confined process, which can use only the files in `folder`, and no network.
 * Returns a `flaw` if the process fails, or does not respond in time.
 */
export async function askChild<Reply>(
  request: object,
  folder: string,
  timeoutMs: number
): Promise<Reply | { readonly flaw: string }> {
  let reply: Reply | undefined
  const child = forkConfined({
    module: join(ownPackage, 'dist/draft/draft-child.js'),
    package: ownPackage,
    read: [],
    write: folder,
    onMessage: message => (reply = message as Reply)
  })
  // Ignore a failed send. If the process has already exited, `ended` gives the reason.
  child.process.send(request, () => undefined)
  const timer = setTimeout(() => child.process.kill('SIGKILL'), timeoutMs)
  const how = await child.ended
  clearTimeout(timer)
  return reply ?? { flaw: how }
}
