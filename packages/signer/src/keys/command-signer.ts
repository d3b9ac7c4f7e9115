import { spawn, type ChildProcess } from 'node:child_process'
import { InstarError, messageOf } from '@instar/formats'
import { isValidSignature, type PublicKey } from '../metadata/public-key.js'
import type { Signer } from './signer.js'

/** An external program that holds a key: for example an agent, a hardware token's tool, or a script that calls another machine. */
export interface SigningCommand {
  /** The program and its arguments, run without a shell. A relative path is resolved against the keystore directory. */
  readonly command: readonly string[]
  /** How long to wait for the signing program. Allow time for a person to touch a hardware token. */
  readonly timeoutMs: number
}

export const signingCommandTimeoutMs = 60_000
const outputBytesMax = 16 * 1024

/**
 * Creates a signer that runs an external command. The command reads the bytes from standard input and writes the signature to standard
 * output, as raw bytes, hexadecimal or base64. The environment variables `INSTAR_ROLE` and `INSTAR_KEY_ID` say what the signature is for.
 * The signature is verified before it is used.
 */
export function createCommandSigner(key: PublicKey, role: string, init: SigningCommand, directory: string): Signer {
  return Object.freeze({
    key,
    async sign(bytes: Uint8Array) {
      const output = await runSigningCommand(init, bytes, directory, { INSTAR_ROLE: role, INSTAR_KEY_ID: key.keyId })
      for (const signature of listSignatureDecodings(output)) {
        if (isValidSignature(key, bytes, signature.toString('hex'))) return new Uint8Array(signature)
      }
      throw signerFailedError(
        init,
        `wrote ${output.byteLength} bytes that are not a signature by key ${key.keyId.slice(0, 8)}`
      )
    }
  })
}

function listSignatureDecodings(output: Buffer): readonly Buffer[] {
  const text = output.toString('latin1').trim()
  return [output, Buffer.from(text.toLowerCase(), 'hex'), Buffer.from(text, 'base64')]
}

async function runSigningCommand(
  init: SigningCommand,
  bytes: Uint8Array,
  cwd: string,
  signingEnv: Readonly<Record<string, string>>
): Promise<Buffer> {
  const [program = '', ...args] = init.command
  // Remove `INSTAR_PASSPHRASE` from the environment, because the signing program must not see the passphrase of other keys.
  const { INSTAR_PASSPHRASE: _, ...env } = process.env
  const child = spawn(program, args, { cwd, shell: false, env: { ...env, ...signingEnv }, stdio: 'pipe' })
  // Ignore a broken pipe. A program can write a signature without reading its input, and its signature is verified anyway.
  child.stdin.on('error', () => undefined)
  child.stdin.end(bytes)
  const errors = collectOutput(child, 'stderr')
  const output = collectOutput(child, 'stdout')
  try {
    await waitForExit(child, init)
  } catch (thrown) {
    const errorText = messageOf(errors.bytes().toString('utf8').trim())
    throw signerFailedError(init, `${messageOf(thrown)}${errorText === '' ? '' : `: ${errorText}`}`)
  }
  return output.bytes()
}

/** Collects the program's output up to a size limit and drops the rest. Every valid signature fits within the limit. */
function collectOutput(child: ChildProcess, name: 'stdout' | 'stderr'): { readonly bytes: () => Buffer } {
  const chunks: Buffer[] = []
  let byteLength = 0
  child[name]?.on('data', (chunk: Buffer) => {
    const kept = chunk.subarray(0, outputBytesMax - byteLength)
    byteLength += kept.byteLength
    if (kept.byteLength > 0) chunks.push(kept)
  })
  return { bytes: () => Buffer.concat(chunks) }
}

function waitForExit(child: ChildProcess, { timeoutMs }: SigningCommand): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => {
      child.kill('SIGKILL')
      // Close the pipes explicitly, because subprocesses of the signing program may keep them open.
      for (const stream of child.stdio) stream?.destroy()
      reject(new Error(`did not respond within ${timeoutMs} ms`))
    }, timeoutMs)
    child.once('error', cause => {
      clearTimeout(timer)
      reject(new Error(`cannot be started (${messageOf(cause)})`))
    })
    child.once('close', (code, signal) => {
      clearTimeout(timer)
      if (code === 0) resolve()
      else reject(new Error(code === null ? `was ended by ${signal ?? 'a signal'}` : `failed with code ${code}`))
    })
  })
}

function signerFailedError({ command }: SigningCommand, what: string): InstarError {
  return new InstarError(
    'SignerFailed',
    `The signing command ${command[0] ?? ''} ${what}. Nothing was signed. Check that the command works on its own, then try again.`,
    { detail: { command: command.slice(0, 1) } }
  )
}
