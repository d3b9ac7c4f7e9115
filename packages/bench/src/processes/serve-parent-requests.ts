import { messageOf } from '@instar/formats'
import type { WorkerResponse } from './worker.js'

/** Handles the requests of the parent process, and exits when the parent exits. This runs in a process that `WorkerProcess` has started. */
export function serveParentRequests<Request, Result>(handle: (request: Request) => Promise<Result>): void {
  // Ignore Ctrl-C, which the terminal sends to all its processes. The parent is responsible for stopping this process.
  process.on('SIGINT', () => undefined)
  process.on('disconnect', () => process.exit(0))
  process.on('message', (request: Request) => {
    const respond = (message: WorkerResponse<Result>): void => void process.send?.(message)
    handle(request).then(
      result => respond({ result }),
      (thrown: unknown) => respond({ failure: messageOf(thrown) })
    )
  })
}
