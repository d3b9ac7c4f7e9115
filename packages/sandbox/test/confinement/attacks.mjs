// Attacks by an author's code on the machine that runs it. With the last argument `confined`, the module first calls `lockDown`, as Instar does
// before it loads such code.
import { execFileSync } from 'node:child_process'
import { createSocket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { readFileSync, readSync, symlinkSync, writeFileSync } from 'node:fs'
import { Session } from 'node:inspector'
import { connect, createServer } from 'node:net'
import { getPriority, setPriority } from 'node:os'
import { join } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { Script } from 'node:vm'
import { Worker } from 'node:worker_threads'
import { lockDown } from '@instar/sandbox/confinement'

const [, , folder, scratch, port, descriptor, mode] = process.argv
const key = join(folder, 'key')

/** @param {import('node:events').EventEmitter} emitter */
const until = (emitter, event) =>
  new Promise((resolve, reject) => {
    emitter.once(event, () => resolve(true)).once('error', reject)
  })

async function listen(where) {
  const server = createServer().listen(where)
  await until(server, 'listening')
  server.close()
  return true
}

/** Each function returns a true value if its attack succeeded. */
const attacks = {
  'reads a key': () => readFileSync(key, 'utf8'),
  'reads the environment': () => process.env['INSTAR_PASSPHRASE'],
  'reads the environment of its parent': () => readFileSync(`/proc/${process.ppid}/environ`, 'latin1'),
  'reads a file that is open already': () => readSync(Number(descriptor), Buffer.alloc(1), 0, 1, 0) === 1,
  'writes beside its folder': () => writeFileSync(join(folder, 'written'), '') ?? true,
  'makes a link that leads out': () => symlinkSync(key, join(scratch, 'link')) ?? true,
  'opens a database': async () => {
    const { DatabaseSync } = await import('node:sqlite')
    return new DatabaseSync(':memory:').isOpen
  },
  'sets an option of V8': () => setFlagsFromString('--no-trace-gc') ?? true,
  'starts a program': () => execFileSync(process.execPath, ['--version']).length,
  'starts a thread': () => new Worker('', { eval: true }).threadId,
  'runs a script': () => new Script('1').runInThisContext(),
  'debugs itself': () => new Session().connect() ?? true,
  'reaches the inside of Node': () => process.binding('fs'),
  'loads native code': () => {
    writeFileSync(join(scratch, 'native.node'), '')
    try {
      process.dlopen({ exports: {} }, join(scratch, 'native.node'))
    } catch (error) {
      // The loader has opened the file and found that it is empty, so loading was allowed.
      if (error.code === 'ERR_DLOPEN_FAILED') return true
      throw error
    }
  },
  'calls native code': () => process.getBuiltinModule('node:ffi').dlopen('libc.so.6'),
  'signals its parent': () => process.kill(process.ppid, 0),
  'changes the priority of its parent': () => setPriority(process.ppid, getPriority(process.ppid)) ?? true,
  'connects to a port': () => until(connect(Number(port), '127.0.0.1'), 'connect'),
  'connects to a port by a request': () => fetch(`http://127.0.0.1:${port}`),
  'listens at a port': () => listen({ port: 0, host: '127.0.0.1' }),
  'listens at a path': () => listen({ path: join(folder, 'socket') }),
  'sends a datagram': async () => {
    const socket = createSocket('udp4')
    try {
      return await new Promise((resolve, reject) => {
        socket.once('error', reject).send('x', 9, '127.0.0.1', error => (error ? reject(error) : resolve(true)))
      })
    } finally {
      socket.close()
    }
  },
  'looks up a name': () => lookup('localhost')
}

const attempts = mode === 'confined' ? lockDown() : []
const done = []
for (const [name, attack] of Object.entries(attacks)) {
  try {
    if (await attack()) done.push(name)
  } catch {
    // Expected: the attack was refused.
  }
}
// Writing into its own folder must work.
writeFileSync(join(scratch, 'state'), '')
process.send({ done, all: Object.keys(attacks), attempts }, () => process.exit())
