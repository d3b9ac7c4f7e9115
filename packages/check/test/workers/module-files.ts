export const moduleUrl = (name: string): URL => new URL(`./modules/${name}`, import.meta.url)
export const specifications = [moduleUrl('tags.specification.mjs')]
