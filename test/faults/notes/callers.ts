import { setTimeout as delay } from 'node:timers/promises'
import type { LocalPeer } from '@instar/cli/testing'
import { expect } from 'vitest'
import { pauseBetweenCalls } from '../../fixtures/pace.js'

type Note = Readonly<{ id: number; text: string; done: boolean }>
const toVersionedNote = ({ done, ...note }: Note, version: number) =>
  version === 1 ? { ...note, done } : { ...note, status: done ? 'done' : 'open' }

/** One HTTP caller for each version of the notes service, and a model of their acknowledged calls. */
export class NotesCallers {
  longestMs = 0
  /** The version of each call that has failed. */
  readonly errors: number[] = []
  readonly notes = new Map<string, Note>([['adopted', { id: 1, text: 'adopted', done: true }]])
  /** The texts of POST requests with an unknown outcome. The service may contain each of them at most once. */
  readonly #unknown = new Set<string>()
  readonly #peer: LocalPeer
  #sent = 0
  #lastError = 'no answer'

  constructor(peer: LocalPeer) {
    this.#peer = peer
  }

  /** Calls the versions while `work` runs, and then compares the service with the model. */
  async during(work: () => Promise<unknown>, versions = [1, 2]): Promise<void> {
    const over = new AbortController()
    const calling = versions.map(async version => {
      while (!over.signal.aborted) await this.round(version).then(pauseBetweenCalls)
    })
    await Promise.all([work(), ...calling].map(each => each.finally(() => over.abort())))
    for (const version of versions) await this.check(version)
  }

  /** Adds a note, marks every second note as done, and reads the note back. */
  async round(version: number): Promise<void> {
    const text = `note ${++this.#sent}`
    const added = await this.#send(version, 'POST', '/notes', { text })
    if (added === 'unknown') this.#unknown.add(text)
    if (typeof added === 'string') return
    const { id } = added as Note
    expect(added).toEqual(toVersionedNote({ id, text, done: false }, version))
    const note = { id, text, done: id % 2 === 0 }
    const [field, value] = version === 1 ? ['done', note.done] : ['status', note.done ? 'done' : 'open']
    expect(await this.#repeat(version, 'PUT', `/notes/${id}/${field}`, value)).toEqual(toVersionedNote(note, version))
    this.notes.set(text, note)
    expect(await this.#repeat(version, 'GET', '/notes')).toContainEqual(toVersionedNote(note, version))
  }

  async check(version: number): Promise<void> {
    const listed = (await this.#repeat(version, 'GET', '/notes')) as Note[]
    const unknown = new Set(this.#unknown)
    const expected = [...this.notes.values()].sort((a, b) => a.id - b.id).map(note => toVersionedNote(note, version))
    expect(
      listed.filter(({ text }) => !unknown.delete(text)),
      'the notes differ from the model'
    ).toEqual(expected)
  }

  async #repeat(version: number, method: string, path: string, body?: unknown): Promise<object> {
    for (const deadline = AbortSignal.timeout(60_000); !deadline.aborted;) {
      const answer = await this.#send(version, method, path, body)
      if (typeof answer !== 'string') return answer
    }
    throw new Error(`${method} ${path} of version ${version} keeps failing: ${this.#lastError}`)
  }

  /** Sends one request, and returns the response body. After an error, returns `no` if the request has not run, or `unknown` if it may have run. */
  async #send(version: number, method: string, path: string, body?: unknown): Promise<object | 'no' | 'unknown'> {
    await delay(10)
    const begun = performance.now()
    let executed: 'no' | 'unknown' = 'unknown'
    try {
      const headers = { 'instar-version': `${version}` }
      const response = await fetch(this.#peer.httpUrl + path, { method, headers, body: JSON.stringify(body) })
      const answer = (await response.json()) as { executed?: string }
      this.longestMs = Math.max(this.longestMs, performance.now() - begun)
      if (response.ok) return answer
      this.#lastError = JSON.stringify(answer)
      if (answer.executed === 'no') executed = 'no'
    } catch {
      // The peer is down or has cut the connection, so the outcome is unknown.
    }
    this.errors.push(version)
    return executed
  }
}
