import { execFile } from 'node:child_process'
import { errorCodeOf } from '@instar/formats'

/** What the CLI command provides for building a release from images: temporary files, environment variables and progress output. */
export interface ImageBuildContext {
  /** Returns a new path in a private temporary folder. The folder exists until the bundles are uploaded. */
  readonly newPath: () => string
  /** The environment variables for `skopeo`. Docker Compose gets only the few that it needs to start. */
  readonly env: Readonly<Record<string, string | undefined>>
  /** Called with a progress message before each step that can take long. */
  readonly progress: (text: string) => void
}

/** Runs a program, and returns its output. Returns undefined if it is not installed. @throws Error with the program's own message */
export function runExternalTool(
  [tool = '', ...args]: readonly string[],
  options: { readonly env: ImageBuildContext['env']; readonly cwd?: string }
): Promise<Buffer | undefined> {
  return new Promise((resolve, reject) => {
    execFile(tool, args, { ...options, encoding: 'buffer', maxBuffer: 16 * 1024 ** 2 }, (error, out, err) => {
      if (error === null) resolve(out)
      else if (errorCodeOf(error) === 'ENOENT') resolve(undefined)
      else reject(new Error(`${tool} says: ${summarizeStderr(err.toString()) || error.message}`))
    }).stdin?.end()
  })
}

function summarizeStderr(text: string): string {
  const lines = text.split('\n').filter(line => !line.includes('level=warning'))
  return lines
    .join(' ')
    .trim()
    .replace(/^time="[^"]*" level=\w+ msg=/, '')
    .slice(-1000)
}
