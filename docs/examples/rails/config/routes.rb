Rails.application.routes.draw do
  root "pages#home"
  resources :notes, only: %i[index create]
end
