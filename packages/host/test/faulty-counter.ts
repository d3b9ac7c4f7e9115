/**
 * The source of a class with faulty methods. The tests start real processes, in which these methods block the main thread or fill the
 * memory.
 */
export const faultyCounterSource = `
import { pbkdf2Sync } from 'node:crypto'
const any = { '~standard': { version: 1, vendor: 'test', validate: value => ({ value }) } }
const query = { kind: 'query', input: any, output: any }
const command = { kind: 'command', input: any, output: any }
const methods = { add: command, get: query, spin: query, spinLater: query, spinCommand: command, wait: query, fillHeap: query, fillBuffers: query, exit: command, abort: query, throwLater: query, throwWhenTold: query, rejectUnheard: query, spinFor: query, spinWhenIdle: query, startTimer: query, failTimer: query, work: command, hash: query, hashLater: query }
const contract = { name: 'Counter', methods }
class Counter {
  constructor (ctx) { this.ctx = ctx }
  async get () { return await this.ctx.state.get('n') ?? 0 }
  async add (by) { const n = await this.get() + by; await this.ctx.state.put('n', n); return n }
  spin () { while (true); }
  async spinLater () { await this.ctx.state.get('n'); const forever = () => { while (true); }; return forever() }
  async spinCommand () { await this.ctx.state.put('n', 99); while (true); }
  wait (path) { return new Promise(() => {}) }
  exit (who) { if (this.ctx.caller === who) process.exit(7); return 0 }
  abort () { process.abort() }
  async throwLater () { setTimeout(() => { throw new Error('nobody caught it') }, 20); await new Promise(() => {}) }
  async rejectUnheard () { await this.ctx.state.get('n'); void Promise.reject(new Error('nobody heard it')); return this.wait() }
  throwWhenTold () { this.ctx.signal.addEventListener('abort', () => { throw new Error('told') }); return this.wait() }
  async spinFor (who) { await this.ctx.state.get('n'); await this.ctx.state.get('m'); while (this.ctx.caller === who); return this.wait() }
  spinWhenIdle () { setTimeout(() => { while (true); }, 4000); return 0 }
  startTimer () { setInterval(() => { if (Counter.fails) throw new Error('bad work') }, 10); return 0 }
  failTimer () { Counter.fails = true; return 0 }
  work (ms) { const end = performance.now() + ms; while (performance.now() < end); }
  hash (rounds) { pbkdf2Sync('a', 'b', rounds, 8, 'sha256') }
  hashLater (rounds) { setImmediate(() => setImmediate(() => this.hash(rounds))) }
  fillHeap () { const all = []; while (true) all.push({ n: all.length }) }
  fillBuffers () { const all = []; while (true) all.push(Buffer.alloc(4 * 1024 * 1024, 1)) }
}
// Imitates a minified bundle, in which only the name property keeps the real class name.
class e extends Counter {
  static { Object.defineProperty(this, 'name', { value: 'FutureCounter' }) }
  constructor (ctx) { super(ctx) }
  get () { return this.ctx.delegate.get() }
  $add () { while (globalThis.process.env.NODE_ENV !== 'never'); }
  $spinCommand () { return [] }
  $work () { return [] }
  $exit () { process.exit(8) }
}
const current = { instar: 'class', format: 1, contract, implementation: Counter }
export default current
export const upgrade = { instar: 'upgrade', format: 1, from: contract, to: { ...current }, future: { model: 'shadowed', implementation: e, disallow: {} } }
`
