// A program whose data shows which steps have run, how often, and with the files of which release.
import { chmod, mkdir, rm, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'

export const options = { timeout: 300_000 }
/** The options with which a peer restarts. */
export const restartOptions = ['--http', '0']
export const eagerReleaseOptions = `${quickReleaseOptions} --schedule eager`

const serverSource = (name: string): string => `
import { appendFileSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
const [data, port] = process.argv.slice(2)
createServer((request, response) => {
  appendFileSync(data + '/text', request.method === 'POST' ? ' ' + request.url.slice(1) : '')
  response.end(JSON.stringify('${name}:' + readFileSync(data + '/text', 'utf8')))
}).listen(Number(port), '127.0.0.1')`

/** A migration step that appends its own name and its release's name to the data, such as `1-a/beta`. */
export const stepScript = `#!/bin/sh\nprintf ' %s/%s' "$(basename "$0")" "$(cat name)" >> "$INSTAR_DATA/text"\n`

/** A migration step that changes the data, and then fails if the data contains the word `odd`. */
export const brittleStepScript = `${stepScript}! grep -q odd "$INSTAR_DATA/text"\n`

/** Writes the folder of a release, with these steps. Its command `./tool {data}` appends `tool/<release>`. */
export async function writeRelease(
  author: AuthorWorkspace,
  name: string,
  steps: Readonly<Record<string, string>> = {}
): Promise<void> {
  const inFolder = Object.entries(steps).map(([file, text]) => [`migrations/${file}`, text] as const)
  const files = {
    name,
    'main.mjs': serverSource(name),
    tool: stepScript.replace('$INSTAR_DATA', '$1'),
    ...Object.fromEntries(inFolder)
  }
  await rm(author.path(name), { recursive: true, force: true })
  for (const [file, text] of Object.entries(files)) {
    const path = author.path(`${name}/${file}`)
    await mkdir(dirname(path), { recursive: true })
    await writeFile(path, text)
    await chmod(path, text.startsWith('#!') ? 0o755 : 0o644)
  }
}

/** Starts one peer for each of these channels. All peers run the release `one`. */
export async function startPeers(channels: readonly string[], options = '--ready /', steps = {}) {
  const author = await AuthorWorkspace.with({})
  await writeRelease(author, 'one', steps)
  const peers = await author.start(`--program one ${options} -- {node} main.mjs {data} {port}`, channels.length)
  for (const [i, peer] of peers.entries()) {
    await peer.until('serves', ({ served }) => served !== undefined)
    if (channels[i] === 'stable') continue
    await author.succeed(`peer policy channel ${channels[i]} --data ${peer.dataDirectory}`)
    await peers[0].until('sees the channel', status =>
      status.peers.some(each => each.peer === peer.id && each.channel === channels[i])
    )
  }
  return { author, peers, read: () => Promise.all(peers.map(peer => fetchJson(peer, '/'))) }
}

/** Returns the command that an error message suggests in its last line, without the word `instar`. */
export function extractSuggestedCommand(refusal: string): string {
  return refusal
    .trim()
    .split('\n')
    .at(-1)!
    .trim()
    .replace(/^instar /, '')
}
