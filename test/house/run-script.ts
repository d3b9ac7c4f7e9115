import { execFile } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { onTestFinished } from 'vitest'

export const repository = fileURLToPath(new URL('../..', import.meta.url))

/** Creates a folder with these files. It is removed after the test. */
export function createFolderWithFiles(files: Readonly<Record<string, string>>): string {
  const folder = mkdtempSync(join(tmpdir(), 'instar-house-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), text)
  }
  return folder
}

/** Runs a script with Node. Resolves when it has exited, with its exit code and its output (stdout, then stderr). */
export async function runScript(
  args: readonly string[],
  cwd: string,
  variables: NodeJS.ProcessEnv = {}
): Promise<{ code: number; output: string }> {
  return new Promise(done => {
    execFile(process.execPath, args, { cwd, env: { ...process.env, ...variables } }, (error, stdout, stderr) => {
      done({ code: error === null ? 0 : Number(error.code ?? 1), output: stdout + stderr })
    })
  })
}
