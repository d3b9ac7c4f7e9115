import type { ProgramFiles } from '@instar/bundler'
import {
  compareVolumes,
  describeVolume,
  listProgramChangeWarnings,
  listProgramProcesses,
  mainEndpointName,
  omitUndefined,
  type Program
} from '@instar/formats'
import { ImageServiceBuilder } from './build-service.js'
import { assignEndpointNames, chooseMainPort, guessEndpointKind, type ImagePort } from './image-ports.js'
import type { ImageBuildContext } from './build-context.js'

/** The author's options that override the settings of an image or a compose file. */
export type AuthorImageOptions = NonNullable<Program['chosen']>

/** The inputs for releasing an image or a compose file. `earlier` is the program of the last release. */
export interface ImageReleaseInit {
  readonly chosen: AuthorImageOptions
  readonly earlier: Program | undefined
  readonly workplace: ImageBuildContext
}

/** A program that was derived from container images, with its bundles. The program is not validated yet. */
export interface ImageProgram {
  readonly program: Program
  readonly bundles: readonly ProgramFiles[]
  readonly hints: readonly string[]
  /** The published files of a compose file's project that probably hold secrets. */
  readonly privatePaths?: readonly string[]
}

/** Builds a program from a single image. @throws InstarError BundleBuildFailed */
export async function buildImageProgram(
  reference: string,
  { chosen, earlier, workplace }: ImageReleaseInit
): Promise<ImageProgram> {
  const { run, config = [], ...settings } = chosen
  const builder = new ImageServiceBuilder(workplace)
  // Each declared configuration value overrides the image's environment variable of the same name.
  const env = Object.fromEntries(config.map(name => [name, `{${name}}`]))
  const { process, exposed } = await builder.build({ reference, overrides: { Cmd: run, env } }, earlier?.image)
  const endpoints = settings.endpoints ?? chooseExposedEndpoint(exposed, earlier, builder.hints)
  return finalizeImageProgram({ ...process, config, endpoints, ...omitUndefined(settings) }, builder, earlier)
}

/**
 * Chooses one of the image's exposed ports as the program's only endpoint. The other ports are left out, because every endpoint must open
 * at startup, and images often expose ports that open only with extra settings.
 */
function chooseExposedEndpoint(
  exposed: readonly string[],
  earlier: Program | undefined,
  hints: string[]
): Program['endpoints'] {
  const ports = exposed
    .flatMap((text): ImagePort[] => {
      const [, port, protocol] = /^(\d+)(?:\/(tcp|udp))?$/.exec(text) ?? []
      return port === undefined ? [] : [{ port: Number(port), kind: guessEndpointKind(Number(port), protocol) }]
    })
    .sort((a, b) => a.port - b.port)
  const before = earlier?.endpoints?.[mainEndpointName]?.port
  const main = chooseMainPort(ports.filter(each => each.port === before)) ?? chooseMainPort(ports) ?? ports[0]
  if (main === undefined)
    hints.push(
      'The image exposes no port, so it runs as a worker. If it is a server, add --endpoint port:http:<number>.'
    )
  else if (ports.length > 1)
    hints.push(
      `The image exposes ${exposed.join(', ')}, but only ${main.port} is an endpoint. For others, list all with --endpoint <name>:<kind>:<number>.`
    )
  return assignEndpointNames(main === undefined ? [] : [main], undefined)
}

/** Adds declarations for the mounted volumes to a program, and collects the notes for the release plan. */
export function finalizeImageProgram(
  program: Program,
  builder: ImageServiceBuilder,
  earlier: Program | undefined
): ImageProgram {
  const processes = listProgramProcesses(program)
  const names = processes.flatMap(each => Object.values(each.image?.mounts ?? {}).flatMap(({ volume }) => volume ?? []))
  const volumes = names.filter(name => name !== 'data').map(name => [name, { kind: 'folder' }] as const)
  const digestsOf = (of: Program | undefined) =>
    of &&
    listProgramProcesses(of)
      .map(each => each.image?.digest)
      .sort()
      .join()
  const hints = [...builder.hints, ...listProgramChangeWarnings(earlier, program)]
  const { empty } = compareVolumes(earlier, program)
  const lasting = [...new Set(names)].filter(name => !empty.includes(name)).map(name => describeVolume(program, name))
  if (lasting.length > 0) hints.push(`These volumes keep their data: ${lasting.join(', ')}.`)
  if (digestsOf(program) === digestsOf(earlier))
    hints.unshift(
      `${processes.length === 1 ? 'The image has the SAME digest' : 'All images have the SAME digests'} as in the last release. If you expected a new image, check its tag, or pull it again.`
    )
  return {
    program: {
      ...program,
      ...(volumes.length > 0 && { volumes: { ...Object.fromEntries(volumes), ...program.volumes } })
    },
    bundles: [...builder.bundles.values()],
    hints
  }
}
