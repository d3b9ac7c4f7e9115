import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { reserveFreePort } from '../fixtures/free-port.js'
import { extractShownCommands, Terminal } from '../fixtures/terminal.js'
import { readRepositoryFile, repositoryRoot } from './guides.js'

/** Creates a temporary folder, which is deleted after the test. */
export async function createFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'instar-guide-'))
  onTestFinished(() => rm(folder, { recursive: true, force: true, maxRetries: 5 }))
  return folder
}

/** Runs the commands of a page in `cwd`, with free ports and with `folder` in place of /tmp. Returns the peer's final status. */
export async function follow(page: string, folder: string, cwd: string): Promise<unknown> {
  const terminal = new Terminal(folder, process.env)
  onTestFinished(() => terminal.close())
  await terminal.run(`cd "${cwd}" && export PATH="${repositoryRoot}/bin:$PATH"`)
  await runShownCommands(terminal, page.replaceAll('/tmp/', `${folder}/`))
  return JSON.parse(await terminal.run('instar status --json'))
}

/** Runs the commands of a page with free ports on loopback, and checks that they print the lines that the page shows. */
export async function runShownCommands(terminal: Terminal, page: string): Promise<void> {
  const commands = extractShownCommands(
    page
      .replaceAll(/\b8080\b/g, String(await reserveFreePort()))
      .replaceAll(/\b8081\b/g, String(await reserveFreePort()))
      .replaceAll(/ --listen \S+/g, '')
      .replaceAll(/instar (peer start|join -)/g, '$& --listen /ip4/127.0.0.1/tcp/0')
  )
  for (const { command, lines } of commands) await terminal.run(command, lines)
}

/** Returns the text of the README's section with this heading. */
export function findReadmeSection(heading: string): string {
  const sections = readRepositoryFile('README.md').split(/^## /m)
  return sections.find(each => each.startsWith(`${heading}\n`))!
}
