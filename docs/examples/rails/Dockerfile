FROM ruby:3.3
ENV RAILS_ENV=production
WORKDIR /rails
COPY Gemfile* ./
RUN bundle install
COPY . .
ENTRYPOINT ["/rails/bin/docker-entrypoint"]
EXPOSE 3000
CMD ["./bin/rails", "server"]
