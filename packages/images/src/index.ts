export { buildCompose } from './compose-program.js'
export { buildImage, type Chosen, type ImageProgram } from './image-program.js'
export { isImage } from './image-store.js'
export type { Workplace } from './workplace.js'
