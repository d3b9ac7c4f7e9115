import type { Access, EntrySource } from './access.js'

/**
 * Refuses all state access by a flow, which is a method with several steps. A flow is not atomic, so it must not write. It must not read
 * either, because commands can run between two reads. Instead, a flow calls queries and commands of its own object (§9).
 */
export class FlowAccess implements Access {
  readonly underWay = 0

  read(): never {
    throw new TypeError('a flow cannot use its state directly: read and change it by ctx.self(contract).method(…)')
  }

  write(): never {
    return this.read()
  }

  entries(): EntrySource {
    return this.read()
  }

  begin(): never {
    return this.read()
  }

  end(): void {
    // Nothing to do: `begin` always throws, so no operation is ever in progress.
  }

  revoke(): void {
    // Nothing to do, because a flow never gets direct access to the state.
  }
}
