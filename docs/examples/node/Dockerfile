FROM node:26-slim
ENV NODE_ENV=production
WORKDIR /app
COPY package*.json ./
RUN npm install --omit=dev
COPY . .
RUN node build.js
USER node
EXPOSE 3000
CMD ["node", "server.js"]
