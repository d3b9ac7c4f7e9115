// Lets a host process ask its peer to start, stop or migrate a program. The host sends the event `program`, and the peer replies with the
// request `programDone`.

import type { ProgramControl, ProgramRequest } from '@instar/simulator-runtime/host'
import type { ProgramAsked, ProgramDone } from './host-protocol.js'
import { toError, toFailure } from './host-requests.js'

/** The host's end of the link. */
export class ProgramLink {
  readonly #send: (asked: ProgramAsked) => void
  readonly #pending = new Map<number, (done: ProgramDone) => void>()
  #lastId = 0

  constructor(send: (asked: ProgramAsked) => void) {
    this.#send = send
  }

  async ask(request: ProgramRequest): Promise<number | undefined> {
    const id = ++this.#lastId
    const { port, failure } = await new Promise<ProgramDone>(resolve => {
      this.#pending.set(id, resolve)
      this.#send({ id, request })
    })
    this.#pending.delete(id)
    if (failure !== undefined) throw toError(failure)
    return port
  }

  hear(done: ProgramDone): void {
    this.#pending.get(done.id)?.(done)
  }
}

/** The peer's end of the link: carries out a request, and returns the reply. */
export async function replyTo({ id, request }: ProgramAsked, perform: ProgramControl): Promise<ProgramDone> {
  try {
    return { id, port: await perform(request) }
  } catch (thrown) {
    return { id, failure: toFailure(thrown) }
  }
}
