import { CallError } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import {
  CallerSession,
  sessionRequestsInFlightMax,
  type ReservedSequenceNumber,
  type SessionOpener
} from '../../src/caller/session.js'

/** Creates a fake peer that hands out the session ids `session 1`, `session 2`, … */
function createPeer(): { readonly open: SessionOpener; readonly names: string[] } {
  const names: string[] = []
  return {
    names,
    open: () => {
      names.push(`session ${names.length + 1}`)
      return Promise.resolve(names.at(-1) as string)
    }
  }
}

const idOf = (request: ReservedSequenceNumber) => request.id(false)

describe('a session', () => {
  it('is opened once for all requests that begin at the same time', async () => {
    const session = new CallerSession()
    const { open, names } = createPeer()
    expect(session.tryBegin()).toBeUndefined()
    const requests = await Promise.all([session.begin(open), session.begin(open), session.begin(open)])
    expect(names).toEqual(['session 1'])
    expect(requests.map(idOf)).toEqual(
      [1, 2, 3].map(seq => ({ session: 'session 1', seq, doneBelow: 1, isRepeat: false }))
    )
    expect(idOf(session.tryBegin() as ReservedSequenceNumber).seq).toBe(4)
  })

  it('fails only the request that tried to open it, and the next request tries again', async () => {
    const session = new CallerSession()
    const { open } = createPeer()
    const broken = session.begin(() =>
      Promise.reject(new CallError('Unreachable', { message: 'the line broke', executed: 'unknown' }))
    )
    const next = session.begin(open)
    await expect(broken).rejects.toMatchObject({ code: 'Unreachable', detail: { executed: 'no' } })
    expect(idOf(await next).seq).toBe(1)
  })

  it('reports the lowest unanswered request when answers arrive out of order', async () => {
    const session = new CallerSession()
    const { open } = createPeer()
    const [a, b, c] = await Promise.all([session.begin(open), session.begin(open), session.begin(open)])
    b.end()
    expect(idOf(c).doneBelow).toBe(1)
    a.end()
    a.end()
    expect(idOf(c).doneBelow).toBe(3)
  })

  it('makes a request wait while 256 request numbers are in use, and starts it when the lowest is answered', async () => {
    const session = new CallerSession()
    const { open } = createPeer()
    const requests = [await session.begin(open)]
    for (let next = session.tryBegin(); next !== undefined; next = session.tryBegin()) requests.push(next)
    expect(requests).toHaveLength(sessionRequestsInFlightMax)
    const next = session.begin(open)
    requests[7]!.end()
    expect(session.tryBegin()).toBeUndefined()
    requests[0]!.end()
    expect(idOf(await next).seq).toBe(sessionRequestsInFlightMax + 1)
  })

  it('removes a waiting request when its signal is aborted, and refuses requests if too many wait', async () => {
    const session = new CallerSession({ waitingMax: 1 })
    const { open } = createPeer()
    void session.begin(() => new Promise(() => undefined))
    const abort = new AbortController()
    const waiting = session.begin(open, { signal: abort.signal })
    await expect(session.begin(open)).rejects.toMatchObject({ code: 'Busy' })
    abort.abort()
    await expect(waiting).rejects.toMatchObject({ code: 'DeadlineExceeded', detail: { executed: 'no' } })
  })

  it('gets a new name after the peer has forgotten the old one', async () => {
    const session = new CallerSession()
    const { open } = createPeer()
    const old = await session.begin(open)
    session.markLost('session 1')
    session.markLost('session 1')
    expect(idOf(await session.begin(open))).toMatchObject({ session: 'session 2', seq: 1 })
    session.markLost('session 1')
    old.end()
    expect(idOf(session.tryBegin() as ReservedSequenceNumber)).toMatchObject({ session: 'session 2', seq: 2 })
  })

  it('is idle if no request is in flight and it is not being opened', async () => {
    const session = new CallerSession()
    expect(session.isIdle).toBe(true)
    const beginning = session.begin(createPeer().open)
    expect(session.isIdle).toBe(false)
    const request = await beginning
    expect(session.isIdle).toBe(false)
    request.end()
    expect(session.isIdle).toBe(true)
  })
})
