import { setNewest } from '@instar/core'
import type { CallKind } from '../call/call-header.js'
import { Session } from './session.js'

/** Maximum number of cached sessions. The oldest session is evicted first, and replacing it later costs one extra request. */
const sessionsMax = 1024

/** Keeps the sessions of one caller, separately for each peer that it calls (§12). */
export class CallerSessions {
  readonly #sessions = new Map<string, Session>()

  /**
   * Returns the session for a call. All commands to one peer share a session, regardless of version. Flows (methods with several steps) and
   * calls of unknown kind get their own session, because a long call would stall the shared session.
   *
   * @param kind the kind of method, if known
   */
  of(peer: string, kind: CallKind | undefined): Session {
    return kind === 'command' ? this.#at(peer) : this.#idleAt(peer)
  }

  #at(key: string): Session {
    const known = this.#sessions.get(key)
    if (known !== undefined) return known
    const session = new Session()
    setNewest(this.#sessions, key, session, sessionsMax)
    return session
  }

  #idleAt(peer: string): Session {
    for (let i = 1; ; i++) {
      const session = this.#at(`${peer} #${i}`)
      if (session.isIdle) return session
    }
  }
}
