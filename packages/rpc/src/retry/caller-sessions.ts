import type { CallKind } from '../call/call-header.js'
import { createSession, type Session } from './session.js'

/** Keeps the sessions of one caller, separately for each peer that it calls (§12). */
export interface CallerSessions {
  /**
   * Returns the session for a call. All commands to one peer share a session, regardless of version. Flows and calls of unknown kind get
   * their own session, because they may run long and would stall the shared session.
   *
   * @param kind the kind of method, if known
   */
  of(peer: string, kind: CallKind | undefined): Session
}

/** Maximum number of cached sessions. The oldest session is evicted first, and replacing it later costs one extra request. */
const sessionsMax = 1024

export function createCallerSessions(): CallerSessions {
  const sessions = new Map<string, Session>()

  function at(key: string): Session {
    const known = sessions.get(key)
    if (known !== undefined) return known
    if (sessions.size >= sessionsMax) sessions.delete(sessions.keys().next().value as string)
    const session = createSession()
    sessions.set(key, session)
    return session
  }

  function idleAt(peer: string): Session {
    for (let i = 1; ; i++) {
      const session = at(`${peer} #${i}`)
      if (session.isIdle) return session
    }
  }

  return { of: (peer, kind) => (kind === 'command' ? at(peer) : idleAt(peer)) }
}
