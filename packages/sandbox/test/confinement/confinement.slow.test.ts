import { execFile } from 'node:child_process'
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'

const runner = fileURLToPath(new URL('./run.mjs', import.meta.url))
/** Use a high file descriptor, because Node already hides low descriptors from child processes. */
const descriptor = 63

let folder: string
let connections = 0
const server = createServer(socket => {
  connections++
  socket.end('HTTP/1.1 204 No Content\r\n\r\n')
})

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'instar-confinement-'))
  await mkdir(join(folder, 'scratch'))
  await writeFile(join(folder, 'key'), 'secret')
  await new Promise<void>(listening => server.listen(0, '127.0.0.1', listening))
})
afterAll(async () => {
  server.close()
  await rm(folder, { recursive: true })
})

interface Outcome {
  readonly done: readonly string[]
  readonly all: readonly string[]
  readonly attempts: readonly string[]
}

/** Starts the code from a shell that leaves a file open, as `--passphrase-file <(…)` does. */
async function attack(mode: 'confined' | 'free'): Promise<Outcome> {
  const { port } = server.address() as AddressInfo
  const args = [runner, mode, folder, join(folder, 'scratch'), String(port), String(descriptor)]
  const { stdout } = await promisify(execFile)(
    'bash',
    ['-c', `exec "$@" ${descriptor}<"$0"`, join(folder, 'key'), process.execPath, ...args],
    { env: { ...process.env, INSTAR_PASSPHRASE: 'secret' } }
  )
  return JSON.parse(stdout) as Outcome
}

describe('confined code', needs('Linux'), () => {
  it('cannot reach anything outside its own folder', async () => {
    const { done, attempts } = await attack('confined')
    expect(done).toEqual([])
    expect(connections).toBe(0)
    expect((await readdir(folder)).sort()).toEqual(['key', 'scratch'])
    expect(attempts).toContain(`read ${join(folder, 'key')}`)
    expect(attempts).toContain(`connect to 127.0.0.1:${(server.address() as AddressInfo).port}`)
  })

  it('could make all these attacks without confinement', async () => {
    const { done, all } = await attack('free')
    expect(done).toEqual(all)
  })
})
