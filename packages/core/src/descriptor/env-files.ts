// Under Docker, a .env file fills the variables that the compose file names. Its other values reach only the services that have the file as
// their `env_file`. So a release of a compose file lists these files, and a peer records the file from which it has imported each value.
//
// Both use forms that Instar 0.4.0 reads (§16). With a field of its own, every release of a compose file would need Instar 0.5.0.

import { hasContainers } from './container.js'
import type { Program } from './program.js'

/** The variable that lists a service's `env_file`, with colons between the paths. The main service always has it, even if it is empty. */
export const envFilesVariable = 'INSTAR_ENV_FILES'

/** The variable that lists the names in the `environment` of such a service, in the same form. Its other variables come from its image. */
export const envLiteralsVariable = 'INSTAR_ENV_LITERALS'

/** The value `<prefix>NAME` holds the path from which `NAME` was imported. No process can have the name `_file`. */
export const importRecordPrefix = 'env._file.'

type WithEnv = Pick<Program, 'env'>

/** The fields of a program or its plan that decide which processes get an imported value. */
export interface WithEnvFiles extends Pick<Program, 'env' | 'name' | 'image'> {
  readonly processes?: Readonly<Record<string, WithEnv>> | undefined
}

/** Whether a program consists of the containers of a compose file. */
export function isComposeProgram({ name, image }: WithEnvFiles): boolean {
  return name !== undefined && hasContainers({ image })
}

/** Whether Instar 0.5.0 or later has built a program from a compose file. */
export function listsEnvFiles(program: WithEnvFiles): boolean {
  return isComposeProgram(program) && program.env?.[envFilesVariable] !== undefined
}

/**
 * Whether a service gets an imported value that its release does not declare. Such a value overrides the image, but not the compose file.
 *
 * @param path the absolute path of the operator's file. It stands for the longest `env_file` with which it ends
 */
export function getsImportedValue(program: WithEnvFiles, process: WithEnv, name: string, path: string): boolean {
  const { env = {} } = process
  if (!listsEnvFiles(program)) return !Object.hasOwn(env, name)
  if (env[envLiteralsVariable]?.split(':').includes(name) === true) return false
  const [file] = [program, ...Object.values(program.processes ?? {})]
    .flatMap(envFilesOf)
    .filter(each => path.endsWith(`/${each}`))
    .sort((a, b) => b.length - a.length)
  return file !== undefined && envFilesOf(process).includes(file)
}

function envFilesOf({ env }: WithEnv): string[] {
  return env?.[envFilesVariable]?.split(':') ?? []
}
