// Builds URLs that also work when a reverse proxy serves the console under a path prefix.
const prefix = new URL("..", import.meta.url).pathname.slice(0, -1);

// Return the URL of a console path. URLs that are read from the page already have the prefix.
export const consoleUrl = (path) => prefix + path;

// Return the path of the current page without the prefix.
export const currentPath = () => location.pathname.slice(prefix.length) || "/";
