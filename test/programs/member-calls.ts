import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ProgramMember } from '@instar/driver'
import type { LocalPeer } from '@instar/cli/testing'

export async function loadProgramMembers(peer: LocalPeer): Promise<ProgramMember[]> {
  return JSON.parse(await readFile(join(peer.dataDirectory, 'members/members.json'), 'utf8')) as ProgramMember[]
}

/** Returns the address at which the program of peer `from` reaches an endpoint of peer `to`. */
export async function findMemberAddress(from: LocalPeer, to: LocalPeer, endpoint = 'port'): Promise<string> {
  return (await loadProgramMembers(from)).find(each => each.id === to.id)!.endpoints[endpoint]!
}

/**
 * The source of a server that responds with its arguments and its caller. Its endpoint `raw` echoes all bytes. With the argument `quorum`,
 * the server is ready only after it has reached its own `raw` endpoint.
 */
export const memberServerSource = `
import http from 'node:http'
import net from 'node:net'
const [port, raw, ...words] = process.argv.slice(2)
if (raw !== 'none') net.createServer(socket => socket.on('error', () => {}).pipe(socket)).listen(raw, '127.0.0.1')
const serve = () => http.createServer((request, response) =>
  response.end(JSON.stringify({ words, caller: request.headers['instar-caller'] }))).listen(port, '127.0.0.1')
if (words[0] !== 'quorum') serve()
else net.connect(words[1].split(':')[1], words[1].split(':')[0]).once('data', serve).write('?')`
