// Releases of a small program, for any release of Instar. `scripts/write-vectors.mjs` imports this file without compiling it.

import { appendFile, cp, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Installation } from './installation.js'

/** The folder of the example whose program keeps notes in SQLite. */
export const notesExample = join(import.meta.dirname, '../../packages/examples/src/notes')

/** With these options, all peers install a release at once, and commit it as soon as it runs. */
export const atOnce = ['--schedule', 'eager', '--probation', '0s', '--stable', '0s']

/** Writes a changed copy of the notes program into the test's folder, and returns its name. */
export async function notesFolder({ home }: Installation, version: number): Promise<string> {
  const name = `notes-${version}`
  await cp(join(notesExample, 'v1'), join(home, name), { recursive: true })
  await appendFile(join(home, name, 'notes.mjs'), `// version ${version}\n`)
  return name
}

/** Like `notesFolder`, with these steps in the folder `steps`. Each step appends its name to the file `ran` in the volume `media`. */
export async function notesFolderWithSteps(by: Installation, version: number, ...steps: string[]): Promise<string> {
  const name = await notesFolder(by, version)
  await mkdir(join(by.home, name, 'steps'))
  for (const step of steps) {
    // The option `--migrate` of Instar 0.3.0 passes the volume as an argument.
    const script = `#!/bin/sh\necho ${step} >> "\${1:-$INSTAR_MEDIA}/ran"`
    await writeFile(join(by.home, name, 'steps', step), script, { mode: 0o755 })
  }
  return name
}

/** Creates a network of the notes program, and starts no peer. */
export async function createNotes(by: Installation, peer: string, ...words: readonly string[]): Promise<void> {
  const program = ['--program', await notesFolder(by, 1), '--ready', '/healthz', ...words]
  const command = ['--', '{node}', 'notes.mjs', '{data}/notes.db', '{port}']
  await by.run(peer, 'network', 'create', ...program, '--keys', 'keys', '--no-passphrase', ...command)
}

/** The source of a server that responds to every call like gRPC's health check, with the status SERVING. */
const grpcServer = `import { createServer } from 'node:http2'
createServer((request, response) => {
  response.writeHead(200, { 'content-type': 'application/grpc' }).addTrailers({ 'grpc-status': '0' })
  request.resume().on('end', () => response.end(Buffer.from([0, 0, 0, 0, 2, 8, 1])))
}).listen(Number(process.argv[3]), '127.0.0.1')`

/** Writes a successor of the notes program that speaks gRPC, and returns the arguments of `instar release` for it. */
export async function writeGrpcRelease({ home }: Installation): Promise<string[]> {
  await mkdir(join(home, 'grpc'))
  await writeFile(join(home, 'grpc/notes.mjs'), grpcServer)
  return ['grpc', '--endpoint', 'port:grpc', '--ready', 'grpc']
}
